package load

import (
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Flow describes a durable queue and the behavior of its publishers and consumers at each node.
type Flow struct {
	Queue string
	Args  amqp091.Table

	// Publishers. With a period of 0 there are none.
	Period          time.Duration // mean interval between one publisher's messages, with three nodes
	Burst           int           // messages per interval; 0 means 1
	Exchange        string        // without the Workload's prefix; "" is the default exchange
	Bytes           int           // mean body size
	DelayMax        time.Duration // maximum delivery delay
	Deduplicated    bool          // all publishers send the same messages, which are deduplicated
	TTL             time.Duration // time until messages are dead-lettered
	Priorities      int           // number of message priorities, starting at 0
	RejectsWhenFull bool
	Tx              bool // publishers and consumers use transactions

	// Consumers.
	Prefetch           int
	HoldProbability    float64 // probability of delaying the settlement
	RequeueProbability float64
	Get                bool // poll with basic.get
	Backlog            bool // consumers start after publishing has stopped
	Sparse             bool // a consumer may receive nothing for seconds
	Unordered          bool // publish order is not preserved
	UsesWallClock      bool
}

const (
	defaultBodyBytes = 120
	dedupExchange    = "dedup" // drops duplicates
	delayExchange    = "delay" // delays messages
	deadLetterQueue  = "D"     // receives expired messages
	dedupeHeader     = "x-deduplication-header"
	queueMessageTTL  = 700 * time.Millisecond
)

// Flows returns a flow for each kind of queue, with a load that leaves the cluster mostly idle.
func (w *Workload) Flows() []Flow {
	return []Flow{
		{Queue: "A", Period: 40 * time.Millisecond, Prefetch: 20, HoldProbability: 0.1},
		{Queue: "B", Args: amqp091.Table{"x-queue-type": "quorum"}, Period: 50 * time.Millisecond, Prefetch: 10, HoldProbability: 0.2, RequeueProbability: 0.15},
		{Queue: "large", Period: 700 * time.Millisecond, Bytes: 400 << 10, Prefetch: 3, HoldProbability: 0.2, RequeueProbability: 0.05, Sparse: true},
		{Queue: "single", Args: amqp091.Table{"x-single-active-consumer": true}, Period: 70 * time.Millisecond, Prefetch: 10, HoldProbability: 0.05, Sparse: true},
		{Queue: "get", Period: 100 * time.Millisecond, Get: true},
		{Queue: "urgent", Args: amqp091.Table{"x-max-priority": int32(3)}, Priorities: 4, Period: 1200 * time.Millisecond, Burst: 20, Get: true},
		{Queue: "short", Args: amqp091.Table{"x-max-length": int32(8), "x-overflow": "reject-publish"}, RejectsWhenFull: true, Period: time.Second, Burst: 20, Prefetch: 2, HoldProbability: 0.2, Sparse: true},
		{Queue: "tx", Tx: true, Period: 200 * time.Millisecond, Prefetch: 10, Sparse: true},
		{Queue: "ttl", Args: amqp091.Table{"x-message-ttl": int32(queueMessageTTL.Milliseconds()), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": w.Prefix + deadLetterQueue}, TTL: queueMessageTTL, Period: 60 * time.Millisecond, UsesWallClock: true},
		{Queue: deadLetterQueue, Prefetch: 10, HoldProbability: 0.1, UsesWallClock: true},
		{Queue: "once", Period: 120 * time.Millisecond, Exchange: dedupExchange, Deduplicated: true, Prefetch: 10, HoldProbability: 0.1, Sparse: true, Unordered: true},
		{Queue: "late", Period: 120 * time.Millisecond, Exchange: delayExchange, DelayMax: 2 * time.Second, Prefetch: 10, HoldProbability: 0.1, Unordered: true, UsesWallClock: true},
	}
}

// destination returns the queue from which the flow's messages are consumed.
func (f Flow) destination() string {
	if f.TTL > 0 {
		return deadLetterQueue
	}
	return f.Queue
}

func (f Flow) isSingleActive() bool {
	single, _ := f.Args["x-single-active-consumer"].(bool)
	return single
}

// Declare declares the queues and exchanges of flows.
func (w *Workload) Declare(flows []Flow) error {
	setup, err := w.OpenSession(1, "setup")
	if err != nil {
		return err
	}
	defer setup.Close()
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
