package conform

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

const singleActiveSource = `RabbitMQ "Consumers": single active consumer`

func TestSingleActiveConsumerSwitchesWithUnacked(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			c := newFixture(t, singleActiveSource)
			q := c.queue("q", amqp.Table{"x-single-active-consumer": true, "x-queue-type": kind})
			first, ch := c.channel(), c.channel()
			a := first.consume(q, "first", false, nil)
			b := c.channel().consume(q, "second", true, nil)
			ch.sendBodies("", q, "1")
			unacked := receive(t, a)
			c.must(first.Cancel("first", false))
			ch.sendBodies("", q, "2")
			equal(t, "second consumer's body", string(receive(t, b).Body), "2")
			c.must(unacked.Reject(true)) // the first channel can still settle it
			redelivered := receive(t, b)
			equal(t, "requeued body", string(redelivered.Body), "1")
			equal(t, "redelivered", redelivered.Redelivered, true)
		})
	}
}

func TestSingleActiveConsumerResubscribesLast(t *testing.T) {
	c := newFixture(t, singleActiveSource)
	q := c.queue("q", amqp.Table{"x-single-active-consumer": true})
	first, ch := c.channel(), c.channel()
	a := first.consume(q, "first", true, nil)
	b := c.channel().consume(q, "second", true, nil)
	c.must(first.Cancel("first", false))
	resubscribed := first.consume(q, "first", true, nil)
	ch.sendBodies("", q, "1")
	equal(t, "second consumer's body", string(receive(t, b).Body), "1")
	wantNothing(t, resubscribed)
	wantNothing(t, a)
}
