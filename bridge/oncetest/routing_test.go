package oncetest

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/bridge/pump"
	"warren/mq/format"
	"warren/test/sim/linktest"
)

// toExchange publishes to the exchange "x", with the body as the header that deduplicating exchanges read.
var toExchange = pump.Config{Transform: func(m *pump.Message) bool {
	m.Content = format.WithAddress(format.WithHeader(m.Content, "x-deduplication-header", string(m.Content.Body())), "x", "")
	return true
}}

func TestRandomExchangeRoutesRetryToSameQueue(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		queues := linktest.Numbered(8)
		r.dst.DeclareExchange("x", "x-random")
		for _, queue := range queues {
			r.dst.DeclareQueue(queue, nil)
			r.dst.Bind(queue, "", "x")
		}
		first := r.startPumpWith(1, toExchange)
		r.publish(2 * prefetch)
		r.awaitSettled()
		first.destination.dropReads.Store(true)
		r.publish(prefetch)
		<-time.After(time.Second)
		first.stop()

		r.startPumpWith(1, toExchange)
		r.awaitSettled()
		var got []string
		for _, queue := range queues {
			got = append(got, linktest.Bodies(r.dst.Drain(queue, 0))...)
		}
		slices.Sort(got)
		if !slices.Equal(got, r.published) {
			t.Errorf("the queues had %v", got)
		}
	})
}

func TestDedupExchangeAcceptsRetryAfterNack(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.dst.With(func(ch *amqp091.Channel) error {
			return ch.ExchangeDeclare("x", "x-message-deduplication", true, false, false, false, amqp091.Table{"x-cache-size": 100})
		})
		r.dst.DeclareQueue("small", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.fanout"})
		r.dst.Bind("small", "", "x")
		r.dst.DeclareQueue("dead", nil)
		r.dst.Bind("dead", "", "amq.fanout")
		r.startPumpWith(1, toExchange)
		r.publish(2)
		<-time.After(time.Second)
		got := linktest.Bodies(r.dst.Drain("small", 1))
		r.awaitSettled()
		if got = append(got, linktest.Bodies(r.dst.Drain("small", 0))...); !slices.Equal(got, r.published) {
			t.Errorf("the queue had %v, want %v", got, r.published)
		}
		if dead := linktest.Bodies(r.dst.Drain("dead", 0)); len(dead) > 0 {
			t.Errorf("attempts that the link repeated were dead-lettered: %v", dead)
		}
	})
}
