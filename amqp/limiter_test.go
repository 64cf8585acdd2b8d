package amqp_test

import (
	"fmt"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/mq"
)

// newLimitedClient opens channel 1 with a channel-wide prefetch limit, and channel 2 without one.
func newLimitedClient(t *testing.T, b *frontendtest.Broker, limit uint16) *amqptest.Client {
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	c.Send(1, &wire.BasicQos{PrefetchCount: limit, Global: true})
	amqptest.Expect[wire.BasicQosOk](c)
	return c
}

func TestDeliveriesOverLimitRequeuedAsUnsent(t *testing.T) {
	b := frontendtest.New()
	c := newLimitedClient(t, b, 1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	consume(c, wire.BasicConsume{})
	for n := range 3 {
		publish(c, "q", fmt.Sprint(n))
	}
	amqptest.Expect[wire.BasicDeliver](c)
	testwait.For(t, "two messages to be requeued", func() bool { return b.Ready("q") == 2 })
	c.Send(2, &wire.BasicConsume{Queue: "q", NoAck: true})
	amqptest.Expect[wire.BasicConsumeOk](c)
	for _, want := range []string{"1", "2"} {
		if d, got := amqptest.ExpectContent[wire.BasicDeliver](c); got.Body != want || d.Redelivered {
			t.Errorf("got %q, redelivered: %v; want %q as a first delivery", got.Body, d.Redelivered, want)
		}
	}
	testwait.For(t, "the credit of every delivery to be returned", func() bool { return b.Undrained() == 0 })
}

func TestStalledChannelRequeuesParkedDeliveries(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := frontendtest.New()
		c := newLimitedClient(t, b, 1)
		c.Declare(1, "q")
		consume(c, wire.BasicConsume{})
		consume(c, wire.BasicConsume{})
		publish(c, "q", "held")
		publish(c, "q", "parked")
		amqptest.Expect[wire.BasicDeliver](c)
		time.Sleep(10 * time.Millisecond)
		if ready := b.Ready("q"); ready != 1 {
			t.Errorf("%d messages are ready after 10 ms, want the one that exceeded the limit", ready)
		}
	})
}

func TestAckServesLeastRecentConsumerFirst(t *testing.T) {
	b := frontendtest.New()
	c := newLimitedClient(t, b, 1)
	for _, q := range []string{"q", "r"} {
		c.Declare(1, q)
		consume(c, wire.BasicConsume{Queue: q, ConsumerTag: q})
	}
	for n := range 6 {
		publish(c, []string{"q", "r"}[n%2], fmt.Sprint(n))
	}
	for n := range 6 {
		d, got := amqptest.ExpectContent[wire.BasicDeliver](c)
		if got.Body != fmt.Sprint(n) || d.Redelivered {
			t.Fatalf("got %q, redelivered: %v; want %d as a first delivery", got.Body, d.Redelivered, n)
		}
		testwait.For(t, "the other queue's delivery to be requeued", func() bool {
			requeued := 0
			for _, v := range b.Settled() {
				if v == mq.Unsent {
					requeued++
				}
			}
			return requeued == min(n+1, 5)
		})
		c.Send(1, &wire.BasicAck{DeliveryTag: d.DeliveryTag})
	}
}

func TestRemovingLimitResumesDeliveries(t *testing.T) {
	b := frontendtest.New()
	c := newLimitedClient(t, b, 1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	consume(c, wire.BasicConsume{})
	for n := range 3 {
		publish(c, "q", fmt.Sprint(n))
	}
	amqptest.Expect[wire.BasicDeliver](c)
	testwait.For(t, "two messages to be requeued", func() bool { return b.Ready("q") == 2 })
	c.Send(1, &wire.BasicQos{Global: true})
	for range 2 {
		amqptest.Expect[wire.BasicDeliver](c)
	}
	amqptest.Expect[wire.BasicQosOk](c)
}
