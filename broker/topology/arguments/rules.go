package arguments

import (
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// Rules are what a queue's arguments and policies say of how messages leave it without
// being consumed.
type Rules struct {
	MaxLength, MaxBytes int64       // of ready messages, and of their bodies; negative means no limit
	Refuse              bool        // a message that would be one too many is refused, instead of the head dropped
	Bury                bool        // and goes to the dead-letter exchange
	DeadLetter          bool        // there is a dead-letter exchange
	ExpiresMs           int64       // how long nobody may use the queue; negative means for ever
	Deliveries          int64       // x-delivery-limit: attempts that may fail; negative means any number
	Retry               retryPolicy // which messages that come back have to wait
	// NeverDropped: dead letters wait for room however many there are
	// (x-dead-letter-strategy).
	NeverDropped bool
	Priorities   priorities
}

// RulesOf reads the arguments and policies of a queue.
func RulesOf(q *meta.Queue) Rules {
	r := Rules{MaxLength: limit(q, "x-max-length"), MaxBytes: limit(q, "x-max-length-bytes")}
	_, r.DeadLetter = q.Effective().String(DeadLetterExchange)
	r.ExpiresMs = Expires(q)
	r.Deliveries = deliveryLimit(q)
	r.Retry = retryOf(q)
	strategy, _ := q.Effective().String("x-dead-letter-strategy")
	r.NeverDropped = strategy == "at-least-once"
	r.Priorities = prioritiesOf(q)
	r.Refuse, r.Bury = overflowMode(q)
	r.Bury = r.Bury && r.DeadLetter
	return r
}

// overflowMode reports whether a queue that is full refuses what comes, and whether
// that goes to the dead-letter exchange.
func overflowMode(q *meta.Queue) (refuse, deadLetter bool) {
	overflow, _ := q.Effective().String("x-overflow")
	if overflow != "reject-publish" && overflow != "reject-publish-dlx" {
		return false, false
	}
	refuse = limit(q, "x-max-length") >= 0 || limit(q, "x-max-length-bytes") >= 0
	return refuse, refuse && overflow == "reject-publish-dlx"
}

// Limited reports whether the queue has a length limit.
func (r Rules) Limited() bool { return r.MaxLength >= 0 || r.MaxBytes >= 0 }

// DropsHead reports whether messages leave the queue because of its limit.
func (r Rules) DropsHead() bool { return r.Limited() && !r.Refuse }

// limit is a number that a queue works by; negative means that there is none.
func limit(q *meta.Queue, key string) int64 {
	if n, ok := q.Effective().Int(key); ok {
		return n
	}
	return -1
}

// deliveryLimitDefault is the limit of a queue that is declared as a quorum
// queue and names none (RabbitMQ 4).
const deliveryLimitDefault = 20

// deliveryLimit is how many attempts may fail; negative means any number.
func deliveryLimit(q *meta.Queue) int64 {
	if n, ok := q.Effective().Int("x-delivery-limit"); ok {
		return n
	}
	if kind, _ := q.Args.String("x-queue-type"); kind == "quorum" {
		return deliveryLimitDefault
	}
	return -1
}

// Counts reports whether a queue counts attempts.
func (r *Rules) Counts() bool { return r.Deliveries >= 0 || r.Retry.Any() }

// Exhausted reports whether more attempts have failed than may.
func (r *Rules) Exhausted(failed uint32) bool {
	return r.Deliveries >= 0 && int64(failed) > r.Deliveries
}

// retryPolicy says which messages wait that come back to a queue, and for how long:
// minMs for each failed attempt, but not longer than maxMs.
type retryPolicy struct {
	failed, Returned bool
	minMs, maxMs     int64
}

// retryOf is what the arguments of a queue, or its policies, ask for. Without a
// delay that is positive nothing waits, whatever else they say.
func retryOf(q *meta.Queue) (r retryPolicy) {
	minMs := limit(q, RetryMin)
	if minMs <= 0 {
		return retryPolicy{}
	}
	kind, _ := q.Effective().String(RetryType)
	r.failed = kind == "all" || kind == "failed"
	r.Returned = kind == "all" || kind == "returned"
	r.minMs, r.maxMs = min(minMs, queuearg.DurationMsMax), min(minMs, queuearg.DurationMsMax)
	if n := limit(q, RetryMax); n > 0 {
		r.maxMs = min(n, queuearg.DurationMsMax)
	}
	return r
}

func (r *retryPolicy) Any() bool { return r.failed || r.Returned }

// DelayMs is how long a message waits of which so many attempts have failed
// by now, this one or not.
func (r *retryPolicy) DelayMs(attempts uint32, failed bool) int64 {
	if failed && !r.failed || !failed && !r.Returned {
		return 0
	}
	n := max(1, int64(attempts))
	if n > r.maxMs/r.minMs {
		return r.maxMs
	}
	return r.minMs * n
}

// OnArrival is what a queue's arguments and policies say to who routes a message to it:
// its x-message-ttl, negative if it has none, whether it may refuse the message, and
// whether it takes no duplicate of what is in it.
func OnArrival(q *meta.Queue) (ttlMs int64, mayRefuse, filters bool) {
	mayRefuse, _ = overflowMode(q)
	v, _ := q.Args.Get(DedupExchange)
	filters, _ = v.(bool)
	return limit(q, "x-message-ttl"), mayRefuse, filters
}

// Expires is a queue's x-expires; negative means none.
func Expires(q *meta.Queue) int64 { return limit(q, "x-expires") }

// SingleActive reports whether a queue was declared with a single active consumer.
func SingleActive(q *meta.Queue) bool {
	v, _ := q.Args.Get("x-single-active-consumer")
	on, _ := v.(bool)
	return on
}

// ConsumerTimeout is how long a consumer may hold a delivery in milliseconds: what
// basic.consume says, or else its queue, or else defaultMs; 0 means for ever.
func ConsumerTimeout(spec *mq.ConsumeSpec, q *meta.Queue, defaultMs uint64) (ms uint64, err error) {
	v, ok := spec.Args.Get(ConsumerTimeoutArg)
	if ok {
		if fault := queuearg.Argument(ConsumerTimeoutArg).Fault(v, nil); fault != "" {
			return 0, mq.Errorf(mq.PreconditionFailed, "invalid arg '%s' for queue '%s' in vhost '%s': %s", ConsumerTimeoutArg, q.Name, q.VHost, fault)
		}
		if n, _ := mq.Int(v); n > 0 {
			return uint64(n), nil
		}
	}
	if queueMs := limit(q, ConsumerTimeoutArg); queueMs >= 0 {
		return uint64(queueMs), nil
	}
	return defaultMs, nil
}
