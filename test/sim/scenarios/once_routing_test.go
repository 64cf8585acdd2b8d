package scenarios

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
	simulateOnce(t, 1, func(f *onceFixture) {
		queues := linktest.Numbered(8)
		f.dst.DeclareExchange("x", "x-random")
		for _, queue := range queues {
			f.dst.DeclareQueue(queue, nil)
			f.dst.Bind(queue, "", "x")
		}
		first := f.startPumpWith(1, toExchange)
		f.publish(2 * prefetch)
		f.awaitSettled()
		first.destination.dropReads.Store(true)
		f.publish(prefetch)
		<-time.After(time.Second)
		first.stop()

		f.startPumpWith(1, toExchange)
		f.awaitSettled()
		var got []string
		for _, queue := range queues {
			got = append(got, linktest.Bodies(f.dst.Drain(queue, 0))...)
		}
		slices.Sort(got)
		if !slices.Equal(got, f.published) {
			t.Errorf("the queues received %v, want each message once", got)
		}
	})
}

func TestDedupExchangeAcceptsRetryAfterNack(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		f.dst.With(func(ch *amqp091.Channel) error {
			return ch.ExchangeDeclare("x", "x-message-deduplication", true, false, false, false, amqp091.Table{"x-cache-size": 100})
		})
		f.dst.DeclareQueue("small", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.fanout"})
		f.dst.Bind("small", "", "x")
		f.dst.DeclareQueue("dead", nil)
		f.dst.Bind("dead", "", "amq.fanout")
		f.startPumpWith(1, toExchange)
		f.publish(2)
		<-time.After(time.Second)
		got := linktest.Bodies(f.dst.Drain("small", 1))
		f.awaitSettled()
		if got = append(got, linktest.Bodies(f.dst.Drain("small", 0))...); !slices.Equal(got, f.published) {
			t.Errorf("the queue received %v, want %v", got, f.published)
		}
		if dead := linktest.Bodies(f.dst.Drain("dead", 0)); len(dead) > 0 {
			t.Errorf("attempts that the link repeated were dead-lettered: %v", dead)
		}
	})
}
