package upgrade

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const streamOffsetHeader = "x-stream-offset"

// keyedMessages are the messages of a queue with x-group-header.
type keyedMessages struct {
	First   []expectedMessage // the first message of each key
	Blocked []expectedMessage // delivered once those are acknowledged
}

// checkQueue consumes a queue and compares its messages with want.
func checkQueue(t *testing.T, n *harness.Node, queue string, want []expectedMessage) {
	ch := connect(t, n.URL())
	awaitMessageCount(t, ch, queue, len(want)) // some messages are delayed
	deliveries := consume(t, ch, queue, false, nil)
	for _, w := range want {
		checkMessage(t, receiveAndAck(t, deliveries), w)
	}
}

// checkStream reads a stream from its start, and checks that a new message gets the next offset, or a
// higher one after a promotion.
func checkStream(t *testing.T, n *harness.Node, stream string, want []expectedMessage, promoted bool) {
	ch := connect(t, n.URL())
	confirm, err := ch.PublishWithDeferredConfirm("", stream, true, false, amqp091.Publishing{MessageId: "new"})
	if err != nil || !confirm.Wait() {
		t.Fatalf("a new message was not confirmed: %v", err)
	}
	if err := ch.Qos(len(want)+1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries := consume(t, ch, stream, false, amqp091.Table{streamOffsetHeader: "first"})
	for _, w := range want {
		checkMessage(t, receive(t, deliveries), w)
	}
	d := receive(t, deliveries)
	offset := d.Headers[streamOffsetHeader]
	hasGap := offset != int64(len(want))
	if d.MessageId != "new" || hasGap != promoted {
		t.Errorf("the last message is %q at offset %v, want the new one after %d others", d.MessageId, offset, len(want))
	}
}

// checkDeadLetters consumes a full queue, which makes room for the dead letters that wait. They may arrive in
// any order.
func checkDeadLetters(t *testing.T, n *harness.Node, queue string, want []expectedMessage) {
	deliveries := consume(t, connect(t, n.URL()), queue, false, nil)
	var got []string
	for range want {
		d := receiveAndAck(t, deliveries)
		if reason := d.Headers["x-first-death-reason"]; reason != "expired" {
			t.Errorf("%s was dead-lettered for the reason %v, want expired", d.MessageId, reason)
		}
		got = append(got, describeDelivery(d))
	}
	for _, w := range want {
		if !slices.Contains(got, w.Text) {
			t.Errorf("%s is not among %q", w.Text, got)
		}
	}
}

func checkPausedQueue(t *testing.T, n *harness.Node, queue string, want []expectedMessage) {
	ch := connect(t, n.URL())
	awaitMessageCount(t, ch, queue, len(want))
	checkNothingToGet(t, ch, queue)
	ctl(t, n, "resume_queue", queue)
	checkQueue(t, n, queue, want)
}

// checkKeyedQueue checks that an unacknowledged message holds back the later ones of its key, and no others.
func checkKeyedQueue(t *testing.T, n *harness.Node, queue string, want keyedMessages) {
	ch := connect(t, n.URL())
	deliveries := consume(t, ch, queue, false, nil)
	var last amqp091.Delivery
	for _, w := range want.First {
		last = receive(t, deliveries)
		checkMessage(t, last, w)
	}
	awaitMessageCount(t, ch, queue, len(want.Blocked))
	if err := last.Ack(true); err != nil {
		t.Fatal(err)
	}
	for _, w := range want.Blocked {
		checkMessage(t, receive(t, deliveries), w)
	}
}

func checkMessage(t *testing.T, d amqp091.Delivery, want expectedMessage) {
	t.Helper()
	if got := describeDelivery(d); got != want.Text {
		t.Errorf("delivery %d:\n got %s\nwant %s", d.DeliveryTag, got, want.Text)
	}
	if want.Held && !d.Redelivered {
		t.Errorf("delivery %d is not marked redelivered: %s", d.DeliveryTag, want.Text)
	}
}

func checkNothingToGet(t *testing.T, ch *amqp091.Channel, queue string) {
	t.Helper()
	if d, ok, err := ch.Get(queue, true); err != nil || ok {
		t.Fatalf("Get = %q, %v, %v; want no message", d.MessageId, ok, err)
	}
}

func describeDelivery(d amqp091.Delivery) string {
	return describeMessage(d.MessageId, d.Type, d.Priority, d.Timestamp, d.Headers, d.Body)
}

// awaitMessageCount waits until a queue has exactly that many ready messages.
func awaitMessageCount(t testing.TB, ch *amqp091.Channel, queue string, want int) {
	t.Helper()
	count := 0
	harness.Await(t, fmt.Sprintf("%s has %d messages", queue, want), func() bool {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil {
			t.Fatal(err) // the channel is closed
		}
		count = q.Messages
		return count == want
	}, func() string { return fmt.Sprint(count) })
}

func consume(t *testing.T, ch *amqp091.Channel, queue string, autoAck bool, args amqp091.Table) <-chan amqp091.Delivery {
	t.Helper()
	deliveries, err := ch.Consume(queue, "", autoAck, false, false, false, args)
	if err != nil {
		t.Fatal(err)
	}
	return deliveries
}

// receiveAndAck replaces automatic acknowledgement, with which a change of the leader may lose or repeat a message.
func receiveAndAck(t *testing.T, deliveries <-chan amqp091.Delivery) amqp091.Delivery {
	t.Helper()
	d := receive(t, deliveries)
	if err := d.Ack(false); err != nil {
		t.Fatal(err)
	}
	return d
}

func receive(t *testing.T, deliveries <-chan amqp091.Delivery) amqp091.Delivery {
	t.Helper()
	select {
	case d, ok := <-deliveries:
		if !ok {
			t.Fatal("the consumer ended before its last message")
		}
		return d
	case <-time.After(harness.WaitTimeout):
		t.Fatalf("no delivery within %v", harness.WaitTimeout)
		return amqp091.Delivery{}
	}
}
