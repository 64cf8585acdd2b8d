package partition

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

func TestConsumersSurviveMajorityRestart(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	for round := range 4 {
		checkConsumersSurvive(b, fmt.Sprintf("round%d", round), func() {
			b.Kill(1, 2)
			b.Start(1, 2)
		})
	}
}

func TestConsumersSurviveBridgeNodeRestart(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	for round := range 3 {
		checkConsumersSurvive(b, fmt.Sprintf("round%d", round), func() {
			b.SetLinks("one link", nemesis.Dropped, nemesis.BothDirections(2, 3)...)
			b.Pause(unresponsiveNodeDelay)
			b.Kill(1)
			b.Start(1)
			b.Pause(7 * time.Second)
		})
	}
}

// checkConsumersSurvive subscribes at node 3 to queues in all groups, injects a fault, and verifies that the
// consumers still receive messages.
func checkConsumersSurvive(b *testbed, prefix string, injectFault func()) {
	b.t.Helper()
	const queues = 6
	ch := b.channel(3)
	received := make(chan string, queues)
	for i := range queues {
		name := fmt.Sprintf("%s.%d", prefix, i)
		load.Declare(b.t, ch, name, amqp091.Table{"x-queue-leader-locator": "balanced"})
		deliveries, err := ch.Consume(name, "", true, false, false, false, nil)
		if err != nil {
			b.t.Fatalf("consume %s: %v", name, err)
		}
		go func() {
			for range deliveries {
				received <- name
			}
		}()
	}
	injectFault()
	b.HealAndWait()
	publisher := b.channel(3)
	pendingQueues := map[string]bool{}
	for i := range queues {
		name := fmt.Sprintf("%s.%d", prefix, i)
		pendingQueues[name] = true
		if err := publisher.Publish("", name, true, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent}); err != nil {
			b.t.Fatalf("publish: %v", err)
		}
	}
	for timeout := time.After(arrivalTimeout); len(pendingQueues) > 0; {
		select {
		case name := <-received:
			delete(pendingQueues, name)
		case <-timeout:
			b.t.Errorf("consumers of %v received nothing; channel closed = %v", pendingQueues, ch.IsClosed())
			return
		}
	}
}
