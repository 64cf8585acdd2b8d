package chaos

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/client"
	"warren/test/harness/load"
)

// refusalTimeout is how long a node in the minority may take to refuse a declare.
const refusalTimeout = 90 * time.Second

// noConfirmWait is how long the test waits to verify that no confirm arrives.
const noConfirmWait = 2 * time.Second

func TestMinorityRefusesAndHeals(t *testing.T) {
	t.Parallel()
	const queue = "chaos.minority"
	c := harness.Start(t, 3)
	urls := c.URLs()
	load.Declare(t, load.Channel(t, urls[0]), queue, nil)
	conn := load.Connect(t, urls[0], load.DefaultHeartbeat)
	ch := load.ChannelOn(t, conn)
	publish := func() *amqp091.DeferredConfirmation {
		t.Helper()
		d, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", queue, true, false,
			amqp091.Publishing{DeliveryMode: amqp091.Persistent})
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	if !awaitAck(t, publish()) {
		t.Fatal("a message was rejected with all nodes up")
	}
	c.Node(2).Pause()
	c.Node(3).Pause()
	beforeLeaseEnd := publish() // the leader may still hold its lease
	expectDeclareRefused(t, conn)
	afterLeaseEnd := publish() // the lease has expired
	load.Pause(t.Context(), noConfirmWait)
	for when, d := range map[string]*amqp091.DeferredConfirmation{"right after the majority was lost": beforeLeaseEnd, "after the lease had expired": afterLeaseEnd} {
		select {
		case <-d.Done():
			if d.Acked() {
				t.Errorf("a message that was published %s was confirmed without a majority", when)
			}
		default:
		}
	}
	c.Node(2).Resume()
	c.Node(3).Resume()
	c.WaitReady()
	confirmedCount := 1
	for _, d := range []*amqp091.DeferredConfirmation{beforeLeaseEnd, afterLeaseEnd, publish()} {
		if awaitAck(t, d) {
			confirmedCount++
		}
	}
	if confirmedCount < 2 {
		t.Error("after healing, a new message was not confirmed")
	}
	if conn.IsClosed() || ch.IsClosed() {
		t.Error("the connection or the channel was closed")
	}
	load.Declare(t, load.Channel(t, urls[0]), queue+".new", nil)
	if out := load.TakeAll(t, load.Channel(t, urls[1]), queue, func(got []amqp091.Delivery) bool { return len(got) >= confirmedCount }); len(out) < confirmedCount || len(out) > 4 {
		t.Errorf("queue has %d messages, want between %d and 4", len(out), confirmedCount)
	}
}

func TestThreeOfFiveNodesStayReady(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, 5, "--replicas", "3") // some groups have two of three replicas on the killed nodes
	c.Node(4).Kill()
	c.Node(5).Kill()
	harness.Await(t, "a group has lost its leader", func() bool {
		st, err := c.Status(1)
		return err == nil && slices.ContainsFunc(st.Groups, func(g api.Group) bool { return g.Leader == "" })
	}, nil)
	c.WaitReady()
	load.Declare(t, load.Channel(t, c.URLs()[0]), "chaos.left", nil)
	c.Node(4).Start()
	c.Node(5).Start()
	c.WaitReady()
}

// awaitAck waits for a confirm and reports whether it is an ack.
func awaitAck(t testing.TB, d *amqp091.DeferredConfirmation) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.WaitTimeout)
	defer cancel()
	ok, err := d.WaitContext(ctx)
	if err != nil {
		t.Fatalf("message %d: neither confirmed nor rejected: %v", d.DeliveryTag, err)
	}
	return ok
}

// expectDeclareRefused declares a queue on a new channel and expects an AMQP error.
func expectDeclareRefused(t testing.TB, conn *amqp091.Connection) {
	t.Helper()
	ch := client.Open(t, conn)
	start := time.Now()
	result := make(chan error, 1)
	go func() {
		_, err := ch.QueueDeclare("chaos.refused", true, false, false, false, nil)
		result <- err
	}()
	select {
	case err := <-result:
		var e *amqp091.Error
		if !errors.As(err, &e) {
			t.Fatalf("declare without a majority = %v, want an AMQP error", err)
		}
		t.Logf("refused after %v: %v", time.Since(start).Round(time.Millisecond), e)
	case <-time.After(refusalTimeout):
		t.Fatalf("declare without a majority got no response within %v", refusalTimeout)
	}
}
