package partition

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// TestTwoOfFiveNodesConfirmNothingAndTheirConsumersGoOn cuts off two nodes that have two of
// a queue's three replicas: its consumers there go on, and nobody's messages to
// it are confirmed before the network is whole.
func TestTwoOfFiveNodesConfirmNothingAndTheirConsumersGoOn(t *testing.T) {
	t.Parallel()
	b := dig(t, 5)
	ch := b.channel(1)
	load.Declare(t, ch, "there", nil)
	replicas := b.Replicas("there")
	few := replicas[:2]
	many := without(b.All(), few)
	here := b.queueOn(ch, many)
	t.Logf("%v are cut off from %v; replicas of a queue are on %v", few, many, replicas)

	inFew, inMany := b.channel(few[0]), b.channel(many[0])
	const before = 10
	ready := newLetters(t, inMany)
	for i := range before {
		ready.send(fmt.Sprint(i), "", "there", true)
	}
	ready.answered()
	// A minority accepts no permission, so the consumer begins before the cut. It gets all
	// messages but the first one afterwards.
	if err := inFew.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := inFew.Consume("there", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	b.Set("two sides", nemesis.Dropped, nemesis.Between(few, many)...)
	b.Pause(countedOut)

	for i := range before {
		select {
		case d := <-deliveries:
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
		case <-time.After(arrivalMax):
			t.Fatalf("in the smaller part, message %d of a queue with a majority of its replicas there does not come", i)
		}
	}
	fromFew, fromMany, well := newLetters(t, inFew), newLetters(t, inMany), newLetters(t, b.channel(many[1]))
	fromFew.send("from the smaller part", "", "there", true)
	fromMany.send("from the larger part", "", "there", true)
	well.send("within the larger part", "", here, true, here)
	well.answered()
	b.Pause(lateAnswer)
	for _, l := range []*letters{fromFew, fromMany} {
		select {
		case <-l.sent[0].confirm.Done():
			t.Errorf("%s, a message was answered before the network was whole; confirmed: %v", l.sent[0].id, l.sent[0].confirm.Acked())
		default:
		}
	}
	b.Whole()
	fromFew.answered()
	fromMany.answered()
	for range 2 {
		select {
		case d := <-deliveries:
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
		case <-time.After(arrivalMax):
			t.Fatal("the consumer does not get what was published meanwhile")
		}
	}
	well.kept(inMany)
}

// queueOn declares queues until one has a majority of its replicas on some nodes.
func (b *burrow) queueOn(ch *amqp091.Channel, nodes []int) string {
	b.t.Helper()
	for i := range 50 {
		name := fmt.Sprintf("here.%d", i)
		load.Declare(b.t, ch, name, amqp091.Table{"x-queue-leader-locator": "balanced"})
		if replicas := b.Replicas(name); len(without(replicas, nodes)) < 2 {
			return name
		}
	}
	b.t.Fatalf("of 50 queues none has a majority of its replicas on %v", nodes)
	return ""
}
