package load

import (
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Flow is a durable queue, and what publishers and consumers at each node do
// with it.
type Flow struct {
	Queue string
	Args  amqp091.Table

	// Publishers. With a period of 0 there are none.
	Period   time.Duration // between two messages of one, on average, with three nodes
	Burst    int           // messages instead of each one; 0 is 1
	Exchange string        // without the World's prefix; "" sends to the queue by its name
	Bytes    int           // of a body, on average
	DelayMax time.Duration // that a message is kept back for
	Copies   bool          // all publishers send the same messages, and one of each is kept
	TTL      time.Duration // after which messages go to the dead letters
	Ranks    int           // priorities of messages, from 0 on
	Limited  bool          // the queue refuses what it has no room for
	Tx       bool          // publishers and consumers have transactions

	// Consumers.
	Prefetch int
	Hold     float64 // how often a message is held for a while
	Requeue  float64 // how often one goes back
	Get      bool    // with basic.get
	Stock    bool    // consumers come once publishers have ended
	Rare     bool    // a consumer may well get nothing for seconds
	Unsorted bool    // by what it does to the order
	Timed    bool    // by the time of day
}

const (
	defaultBodyBytes = 120
	dedupExchange    = "dedup" // exchange that drops what it has seen
	delayExchange    = "delay" // exchange that keeps messages back
	deadLetterQueue  = "D"     // queue for what has expired
	dedupeHeader     = "x-deduplication-header"
	ttl              = 700 * time.Millisecond // of a queue
)

// Flows are queues of each kind, with a load that leaves a cluster mostly idle.
func (w *World) Flows() []Flow {
	return []Flow{
		{Queue: "A", Period: 40 * time.Millisecond, Prefetch: 20, Hold: 0.1},
		{Queue: "B", Args: amqp091.Table{"x-queue-type": "quorum"}, Period: 50 * time.Millisecond, Prefetch: 10, Hold: 0.2, Requeue: 0.15},
		{Queue: "large", Period: 700 * time.Millisecond, Bytes: 400 << 10, Prefetch: 3, Hold: 0.2, Requeue: 0.05, Rare: true},
		{Queue: "single", Args: amqp091.Table{"x-single-active-consumer": true}, Period: 70 * time.Millisecond, Prefetch: 10, Hold: 0.05, Rare: true},
		{Queue: "get", Period: 100 * time.Millisecond, Get: true},
		{Queue: "urgent", Args: amqp091.Table{"x-max-priority": int32(3)}, Ranks: 4, Period: 1200 * time.Millisecond, Burst: 20, Get: true},
		{Queue: "short", Args: amqp091.Table{"x-max-length": int32(8), "x-overflow": "reject-publish"}, Limited: true, Period: time.Second, Burst: 20, Prefetch: 2, Hold: 0.2, Rare: true},
		{Queue: "tx", Tx: true, Period: 200 * time.Millisecond, Prefetch: 10, Rare: true},
		{Queue: "ttl", Args: amqp091.Table{"x-message-ttl": int32(ttl.Milliseconds()), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": w.Prefix + deadLetterQueue}, TTL: ttl, Period: 60 * time.Millisecond, Timed: true},
		{Queue: deadLetterQueue, Prefetch: 10, Hold: 0.1, Timed: true},
		{Queue: "once", Period: 120 * time.Millisecond, Exchange: dedupExchange, Copies: true, Prefetch: 10, Hold: 0.1, Rare: true, Unsorted: true},
		{Queue: "late", Period: 120 * time.Millisecond, Exchange: delayExchange, DelayMax: 2 * time.Second, Prefetch: 10, Hold: 0.1, Unsorted: true, Timed: true},
	}
}

// destination is the queue that consumers get a message from that was sent to another.
func (f Flow) destination() string {
	if f.TTL > 0 {
		return deadLetterQueue
	}
	return f.Queue
}

// isSingleActive tells whether the queue has a single active consumer.
func (f Flow) isSingleActive() bool {
	single, _ := f.Args["x-single-active-consumer"].(bool)
	return single
}

// Declare makes the queues and exchanges of flows.
func (w *World) Declare(flows []Flow) error {
	setup, err := w.Visit(1, "setup")
	if err != nil {
		return err
	}
	defer setup.Leave()
	ch := setup.Channel
	for name, args := range map[string]amqp091.Table{
		dedupExchange: {"x-cache-size": int32(100_000)},
		delayExchange: {"x-delayed-type": "direct"},
	} {
		kind := map[string]string{dedupExchange: "x-message-deduplication", delayExchange: "x-delayed-message"}[name]
		if err := ch.ExchangeDeclare(w.Prefix+name, kind, true, false, false, false, args); err != nil {
			return fmt.Errorf("declare exchange %s: %w", name, err)
		}
	}
	for _, f := range flows {
		args := amqp091.Table{"x-queue-leader-locator": "balanced"}
		for k, v := range f.Args {
			args[k] = v
		}
		if _, err := ch.QueueDeclare(w.Prefix+f.Queue, true, false, false, false, args); err != nil {
			return fmt.Errorf("declare queue %s: %w", f.Queue, err)
		}
		if f.Exchange == "" {
			continue
		}
		if err := ch.QueueBind(w.Prefix+f.Queue, f.Queue, w.Prefix+f.Exchange, false, nil); err != nil {
			return fmt.Errorf("bind queue %s: %w", f.Queue, err)
		}
	}
	return nil
}
