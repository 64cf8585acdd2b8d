package chaos

import (
	"context"
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
)

// Messages that reach the delivery limit are dead-lettered without loss, even if the leader is killed.
func TestPoisonMessagesDeadLetteredAcrossLeaderKill(t *testing.T) {
	t.Parallel()
	const (
		queue, deadLetterQueue = "chaos.poison", "chaos.dead"
		messages               = 150
		limit                  = 4
	)
	c := harness.Start(t, 3)
	urls := c.URLs()
	load.Declare(t, load.Channel(t, urls[1]), deadLetterQueue, nil)
	args := amqp091.Table{"x-delivery-limit": limit, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": deadLetterQueue}
	load.Declare(t, load.Channel(t, urls[0]), queue, args)
	publishNumbered(t, urls[0], queue, messages)
	leader := c.Leader(1, queue)
	home := leader%3 + 1 // the consumer's node, which is not killed
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	consumer, inspector := load.Channel(t, urls[home-1]), load.Channel(t, urls[home-1])
	go rejectAll(t, ctx, consumer, queue, messages, c.Node(leader).Kill)
	queueLength := func(queue string) int {
		q, err := inspector.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil {
			t.Error(err)
		}
		return q.Messages
	}
	// The killed leader may have handed over dead letters without removing the originals. Those are delivered
	// and rejected again.
	harness.Await(t, "all messages are dead-lettered", func() bool {
		return t.Failed() || queueLength(queue) == 0 && queueLength(deadLetterQueue) >= messages
	}, func() string {
		return fmt.Sprint(queueLength(queue), " ready, ", queueLength(deadLetterQueue), " dead")
	})
	if n := queueLength(deadLetterQueue); n != messages {
		t.Errorf("got %d dead letters, want %d", n, messages)
	}
	received := map[string]bool{}
	for len(received) < messages && !t.Failed() {
		d, ok, err := inspector.Get(deadLetterQueue, false) // with automatic acknowledgement, a leader change may repeat messages
		if err != nil || !ok {
			t.Fatalf("only %d of %d dead letters arrived: %v", len(received), messages, err)
		}
		if reason := d.Headers["x-last-death-reason"]; reason != "delivery_limit" {
			t.Errorf("death reason = %v, want delivery_limit", reason)
		}
		n := string(d.Body)
		if received[n] {
			t.Errorf("message %s was dead-lettered twice", n)
		}
		received[n] = true
	}
}

// rejectAll rejects and requeues every delivery. It calls hook once, after hookAfter rejections.
func rejectAll(t *testing.T, ctx context.Context, ch *amqp091.Channel, queue string, hookAfter int, hook func()) {
	if err := ch.Qos(20, 0, false); err != nil {
		t.Error(err)
		return
	}
	deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, nil)
	if err != nil {
		t.Error(err)
		return
	}
	for d := range deliveries {
		if n, _ := d.Headers["x-delivery-count"].(int64); n > 4 {
			t.Errorf("delivered after %d failures, want at most 4", n)
		}
		if err := d.Reject(true); err != nil {
			return // the test has ended
		}
		if hookAfter--; hookAfter == 0 {
			hook()
		}
	}
}
