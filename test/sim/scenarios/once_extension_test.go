package scenarios

import (
	"bytes"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/client"
	"warren/bridge/pump"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/test/harness/fault"
	"warren/test/sim/linktest"
)

func awaitNext[T any](t *testing.T, ch *client.Channel, ready <-chan struct{}, take func(int) []T) (item T, _ error) {
	t.Helper()
	for {
		select {
		case <-ready:
			if items := take(1); len(items) > 0 {
				return items[0], nil
			}
		case <-ch.Done():
			return item, ch.Err()
		case <-time.After(time.Minute):
			t.Fatal("the server sent nothing")
		}
	}
}

// receiveWithoutAck receives the first message of the queue "in", and then drops the connection.
func receiveWithoutAck(t *testing.T, c *linktest.Cluster) client.Delivery {
	t.Helper()
	conn, socket := connect(t, c, "guest", 0)
	defer socket.Close()
	ch, err := conn.Channel(t.Context())
	check(t, err)
	check(t, ch.RequestIdentities(t.Context()))
	check(t, ch.Consume(t.Context(), "", mq.ConsumeSpec{Queue: "in", Prefetch: 1}))
	d, err := awaitNext(t, ch, ch.Deliveries.Ready(), ch.Deliveries.Take)
	check(t, err)
	return d
}

// newPublisher returns a function that publishes as a user, and returns the server's first outcome.
func newPublisher(t *testing.T, c *linktest.Cluster, user string, epoch uint64) func(client.Publishing) (mq.Outcome, error) {
	t.Helper()
	conn, _ := connect(t, c, user, 0)
	ch, err := conn.Channel(t.Context())
	check(t, err)
	check(t, ch.SelectConfirms(t.Context()))
	check(t, ch.Deduplicate(t.Context(), 1, epoch, 100))
	return func(p client.Publishing) (mq.Outcome, error) {
		if _, err := ch.Publish(t.Context(), p); err != nil {
			return 0, err
		}
		confirm, err := awaitNext(t, ch, ch.Confirms.Ready(), ch.Confirms.Take)
		return confirm.Outcome, err
	}
}

func addUser(c *linktest.Cluster, name, write string) {
	c.Do("PUT", "/api/users/"+name, linktest.Object{"password": name, "tags": ""}, nil)
	c.Do("PUT", "/api/permissions/%2F/"+name, linktest.Object{"configure": "", "read": "", "write": write}, nil)
}

func newContent(exchange, key string, headers ...mq.Field) mq.Content {
	return format.Encode(exchange, key, basic.Properties{Present: basic.HasHeaders, Headers: headers}, []byte("body"))
}

func TestRedeliveryKeepsIdentityAndDeliveryCount(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
		c[0].Publish("", "in", "body")
		first := receiveWithoutAck(t, c[0])
		for range 3 {
			if d := receiveWithoutAck(t, c[0]); d.Identity != first.Identity || !bytes.Equal(d.Content, first.Content) {
				t.Fatalf("got %x %q, want %x %q", d.Identity, d.Content, first.Identity, first.Content)
			}
		}
	})
}

func TestEqualMessagesHaveDifferentIdentities(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
		seen := map[[16]byte]bool{{}: true}
		for _, c := range clusters {
			for range 2 {
				c.DeclareQueue("in", nil)
				for range 2 {
					c.Publish("", "in", "body")
					seen[receiveWithoutAck(t, c).Identity] = true
					c.Drain("in", 1)
				}
				c.Do("DELETE", "/api/queues/%2F/in", nil, nil)
			}
		}
		if len(seen) != 1+8 {
			t.Errorf("8 messages have %d identities", len(seen)-1)
		}
	})
}

// A recovery can roll a queue back, so its sequence numbers may be reused for other messages.
func TestRecoveryChangesIdentities(t *testing.T) {
	linktest.Run(t, []int{3}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", nil)
		c[0].Publish("", "in", "body")
		before := receiveWithoutAck(t, c[0])
		c[0].Inject(fault.Fault{Kind: fault.Recover})
		check(t, c[0].Heal())
		if receiveWithoutAck(t, c[0]).Identity == before.Identity {
			t.Error("the identity did not change after the recovery")
		}
	})
}

func TestFullQueueConfirmsDuplicate(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("out", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		publish := newPublisher(t, c[0], "guest", 1)
		for i, step := range []struct {
			key  byte
			want mq.Outcome
		}{{1, mq.Confirmed}, {2, mq.Rejected}, {1, mq.Confirmed}, {2, mq.Rejected}} {
			if got, err := publish(client.Publishing{Content: newContent("", "out"), Key: [16]byte{step.key}}); got != step.want {
				t.Errorf("publish %d has the outcome %d, want %d: %v", i, got, step.want, err)
			}
		}
	})
}

func TestDedupWindowsIsolatedPerUser(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("out", nil)
		addUser(c[0], "other", ".*")
		m := client.Publishing{Content: newContent("", "out"), Key: [16]byte{1}}
		_, err := newPublisher(t, c[0], "other", 2)(m)
		check(t, err)
		if got, err := newPublisher(t, c[0], "guest", 1)(m); got != mq.Confirmed || c[0].Ready("out") != 2 {
			t.Errorf("outcome = %d, ready = %d, err = %v; want a confirm and 2 messages", got, c[0].Ready("out"), err)
		}
	})
}

func TestDirectPublishKeepsAddress(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("out", nil)
		c[0].DeclareQueue("bound", nil)
		c[0].Bind("bound", "key", "amq.direct")
		publish := newPublisher(t, c[0], "guest", 1)
		for _, p := range []client.Publishing{
			{Content: newContent("amq.direct", "key")}, // the route cached for this message must not apply to the next one
			{Content: newContent("amq.direct", "key"), Queue: "out"},
			{Content: newContent("missing", "key", mq.Field{Key: "CC", Value: []any{"bound"}}), Queue: "out"},
		} {
			_, err := publish(p)
			check(t, err)
		}
		got := c[0].Drain("out", 0)
		if len(got) != 2 || got[0].Exchange != "amq.direct" || got[0].RoutingKey != "key" || len(got[0].Headers) > 0 || c[0].Ready("bound") != 1 {
			t.Errorf("out = %+v, bound has %d messages; want 2 messages with their original address, and 1", got, c[0].Ready("bound"))
		}
		if outcome, err := publish(client.Publishing{Content: newContent("", "out"), Queue: "missing", Mandatory: true}); outcome != mq.Unroutable {
			t.Errorf("a message for a missing queue has the outcome %d: %v", outcome, err)
		}
	})
}

func TestDirectPublishNeedsBothWritePermissions(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("out", nil)
		for write, wantRefused := range map[string]bool{"^amq.default$": true, "^orders$": true, "^(amq.default|orders)$": false} {
			addUser(c[0], "link", write)
			_, err := newPublisher(t, c[0], "link", 1)(client.Publishing{Content: newContent("orders", "key"), Queue: "out"})
			if pump.HasCode(err, mq.AccessRefused) != wantRefused || !wantRefused && err != nil {
				t.Errorf("with write access to %s: %v", write, err)
			}
		}
	})
}
