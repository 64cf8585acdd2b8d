package conform

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// fetchThreeUnacked returns a queue and a channel that holds three of its messages unacknowledged.
func (c *fixture) fetchThreeUnacked() (queue string, ch *testChannel, unacked []amqp.Delivery) {
	c.Helper()
	queue = c.queue("q", nil)
	ch = c.channel()
	ch.sendBodies("", queue, "1", "2", "3")
	for range 3 {
		unacked = append(unacked, ch.awaitGet(queue, false))
	}
	return queue, ch, unacked
}

func TestAcks(t *testing.T) {
	for _, f := range []struct {
		name          string
		settle        func(ch *testChannel, unacked []amqp.Delivery) error
		wantRemaining []string // after the channel closes
	}{
		{"ack one", func(_ *testChannel, h []amqp.Delivery) error { return h[1].Ack(false) }, []string{"1", "3"}},
		{"ack multiple", func(_ *testChannel, h []amqp.Delivery) error { return h[1].Ack(true) }, []string{"3"}},
		{"ack all by tag 0", func(ch *testChannel, _ []amqp.Delivery) error { return ch.Ack(0, true) }, nil},
		{"no ack", func(*testChannel, []amqp.Delivery) error { return nil }, []string{"1", "2", "3"}},
		{"reject one without requeue", func(_ *testChannel, h []amqp.Delivery) error { return h[1].Reject(false) }, []string{"1", "3"}},
		{"reject one with requeue", func(_ *testChannel, h []amqp.Delivery) error { return h[1].Reject(true) }, []string{"1", "2", "3"}},
		{"nack one without requeue", func(_ *testChannel, h []amqp.Delivery) error { return h[0].Nack(false, false) }, []string{"2", "3"}},
		{"nack multiple without requeue", func(_ *testChannel, h []amqp.Delivery) error { return h[1].Nack(true, false) }, []string{"3"}},
		{"nack all by tag 0 without requeue", func(ch *testChannel, _ []amqp.Delivery) error { return ch.Nack(0, true, false) }, nil},
		{"nack all by tag 0 with requeue", func(ch *testChannel, _ []amqp.Delivery) error { return ch.Nack(0, true, true) }, []string{"1", "2", "3"}},
	} {
		t.Run(f.name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §1.8.3.13")
			q, ch, held := c.fetchThreeUnacked()
			c.must(f.settle(ch, held))
			c.must(ch.Close())
			other := c.channel()
			equal(t, "remaining messages", fmt.Sprint(other.getBodies(q, len(f.wantRemaining))), fmt.Sprint(f.wantRemaining))
			other.wantEmpty(q)
		})
	}
}

func TestMultipleAckTagZeroWithNothingUnacked(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.13.1")
	r := c.openRaw()
	r.send(basicAck(0, true))
	r.call(basicQos(0, 1, false), 60, 11)
}

func TestRequeueRestoresOrder(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Negative Acknowledgements"`)
	q, ch, held := c.fetchThreeUnacked()
	ch.sendBodies("", q, "4")
	for _, i := range []int{2, 0, 1} {
		c.must(held[i].Nack(false, true))
	}
	equal(t, "delivery order", fmt.Sprint(ch.getBodies(q, 4)), "[1 2 3 4]")
}

func TestRedeliveredFlag(t *testing.T) {
	for name, f := range map[string]func(ch *testChannel, d amqp.Delivery) error{
		"after nack":          func(_ *testChannel, d amqp.Delivery) error { return d.Nack(false, true) },
		"after reject":        func(_ *testChannel, d amqp.Delivery) error { return d.Reject(true) },
		"after channel close": func(ch *testChannel, _ amqp.Delivery) error { return ch.Close() },
		"first delivery":      nil,
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §1.1.1: redelivered")
			q := c.queue("q", nil)
			ch := c.channel()
			ch.sendBodies("", q, "m")
			if f != nil {
				d := ch.awaitGet(q, false)
				equal(t, "redelivered on first delivery", d.Redelivered, false)
				c.must(f(ch, d))
			}
			equal(t, "redelivered", c.channel().getAutoAck(q).Redelivered, f != nil)
		})
	}
}

func TestConnectionCloseRequeues(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3")
	q := c.queue("q", nil)
	conn := c.dial()
	ch := c.channelOn(conn)
	ch.sendBodies("", q, "1", "2")
	d := ch.consume(q, "", false, nil)
	receive(t, d)
	receive(t, d)
	c.must(conn.Close())
	equal(t, "delivery order", fmt.Sprint(c.channel().getBodies(q, 2)), "[1 2]")
}

func TestSocketCloseRequeues(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	r := c.openRaw()
	r.call(basicGet(q, false), 60, 71)
	r.nc.Close()
	equal(t, "redelivered", c.channel().getAutoAck(q).Redelivered, true)
}

func TestRecoverRequeuesAllUnacked(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.16")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "1", "2")
	r := c.openRaw()
	r.call(basicGet(q, false), 60, 71)
	r.readContent()
	r.call(basicGet(q, false), 60, 71)
	r.readContent()
	r.call(basicRecover(true), 60, 111)
	ch := c.channel()
	for _, want := range []string{"1", "2"} {
		d := ch.getAutoAck(q)
		equal(t, "body", string(d.Body), want)
		equal(t, "redelivered", d.Redelivered, true)
	}
}

func TestRecoverAsyncHasNoResponse(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.15")
	r := c.openRaw()
	r.send(basicRecoverAsync(true))
	r.call(basicQos(0, 1, false), 60, 11)
}

func TestAutoAckNotRequeuedOnClose(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3.4")
	q := c.queue("q", nil)
	conn := c.dial()
	ch := c.channelOn(conn)
	d := ch.consume(q, "", true, nil)
	ch.sendBodies("", q, "m")
	receive(t, d)
	c.must(conn.Close())
	c.channel().wantEmpty(q)
}

func TestRequeueDeliversToOtherConsumer(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Negative Acknowledgements"`)
	q := c.queue("q", nil)
	a := c.channel().withPrefetch(2).consume(q, "", false, nil)
	ch := c.channel()
	ch.sendBodies("", q, "1", "2")
	first := receive(t, a)
	receive(t, a)
	b := c.channel().withPrefetch(1).consume(q, "", false, amqp.Table{"x-priority": 5})
	c.must(first.Nack(false, true))
	equal(t, "other consumer's body", string(receive(t, b).Body), "1")
}

func TestDeliveryLimitDrops(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Quorum Queues": poison messages`, "x-delivery-limit")
	q := c.queue("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 2})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	for range 3 {
		c.must(ch.awaitGet(q, false).Reject(true))
	}
	c.await("the message to be dropped", func() bool { _, ok, err := ch.Get(q, false); c.must(err); return !ok })
}

func TestDeliveryLimitDeadLetters(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Quorum Queues": poison messages`, "x-delivery-limit")
	dead := c.queue("dead", nil)
	q := c.queue("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1,
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	for range 2 {
		c.must(ch.awaitGet(q, false).Reject(true))
	}
	equal[any](t, "reason", ch.getAutoAck(dead).Headers["x-first-death-reason"], "delivery_limit")
}

func TestDeliveryCount(t *testing.T) {
	for _, f := range []struct {
		name    string
		requeue func(ch *testChannel, d amqp.Delivery) error
		want    any
	}{
		{"after reject", func(_ *testChannel, d amqp.Delivery) error { return d.Reject(true) }, int64(1)},
		{"after channel close", func(ch *testChannel, _ amqp.Delivery) error { return ch.Close() }, int64(1)},
		{"after nack", func(_ *testChannel, d amqp.Delivery) error { return d.Nack(false, true) }, nil},
	} {
		t.Run(f.name, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "Quorum Queues": poison messages`, "x-delivery-limit")
			q := c.queue("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 5})
			ch := c.channel()
			ch.sendBodies("", q, "m")
			d := ch.awaitGet(q, false)
			equal[any](t, "x-delivery-count of the first delivery", d.Headers["x-delivery-count"], nil)
			c.must(f.requeue(ch, d))
			redelivered := c.channel().getAutoAck(q)
			equal(t, "x-delivery-count", redelivered.Headers["x-delivery-count"], f.want)
			equal(t, "redelivered", redelivered.Redelivered, true)
		})
	}
}

func TestDeliveryLimitIgnoresNacks(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Quorum Queues": poison messages`, "x-delivery-limit")
	q := c.queue("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	for range 4 {
		c.must(ch.awaitGet(q, false).Nack(false, true))
	}
	equal(t, "body", string(ch.getAutoAck(q).Body), "m")
}

func TestDelayedRetry(t *testing.T) {
	const delay = 6 * time.Second // longer than any other latency
	for _, f := range []struct {
		kind              string
		reject, wantDelay bool
	}{
		{"all", true, true}, {"all", false, true},
		{"failed", true, true}, {"failed", false, false},
		{"returned", true, false}, {"returned", false, true},
	} {
		name := f.kind + " on nack"
		if f.reject {
			name = f.kind + " on reject"
		}
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "Quorum Queues": delayed retry`, "delayed retry")
			q := c.queue("q", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": f.kind,
				"x-delayed-retry-min": delay.Milliseconds(), "x-delayed-retry-max": delay.Milliseconds()})
			ch := c.channel()
			ch.sendBodies("", q, "m")
			d := ch.awaitGet(q, false)
			start := time.Now().Truncate(time.Millisecond) // brokers use millisecond precision
			if f.reject {
				c.must(d.Reject(true))
			} else {
				c.must(d.Nack(false, true))
			}
			if f.wantDelay {
				ch.wantEmpty(q)
			}
			redelivered := ch.getAutoAck(q)
			equal(t, "redelivered", redelivered.Redelivered, true)
			equal(t, "delayed", time.Since(start) >= delay, f.wantDelay)
		})
	}
}
