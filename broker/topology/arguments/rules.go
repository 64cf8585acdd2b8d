package arguments

import (
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// Rules holds a queue's effective limits, and its dead-letter, retry and priority settings. They come from
// its arguments and policies.
type Rules struct {
	MaxLength, MaxBytes int64       // limits on ready messages and their body bytes; negative means no limit
	Refuse              bool        // at the limit, reject new messages instead of dropping the head
	DeadLetterRefused   bool        // rejected messages are dead-lettered
	DeadLetter          bool        // there is a dead-letter exchange
	ExpiresMs           int64       // how long the queue may be unused; negative means forever
	DeliveryLimit       int64       // x-delivery-limit: allowed failed attempts; negative means unlimited
	Retry               retryPolicy // delays for requeued messages
	TimeoutFails        bool        // a consumer timeout is a failed attempt
	// NeverDropped is set for the at-least-once dead-letter strategy: dead letters wait without limit.
	NeverDropped bool
	Priorities   Priorities
	DeliveryRate int64  // deliveries per second; 0 means unlimited
	GroupHeader  string // the header by whose value messages are ordered; "" if there is none
	// GroupConcurrency is the number of a key's messages that may be out at once; 0 means unlimited.
	GroupConcurrency int
	KeepAcksMs       int64 // how long acknowledged messages are kept; 0 if they are not
}

// RulesOf reads the arguments and policies of a queue.
func RulesOf(q *meta.Queue) Rules {
	r := Rules{MaxLength: intSetting(q, "x-max-length"), MaxBytes: intSetting(q, "x-max-length-bytes")}
	_, r.DeadLetter = q.EffectiveArgs().String(DeadLetterExchange)
	r.ExpiresMs = Expires(q)
	r.DeliveryLimit = queuearg.DeliveryLimitOf(q.EffectiveArgs())
	r.Retry = retryOf(q)
	outcome, _ := q.EffectiveArgs().String(queuearg.TimeoutOutcome)
	r.TimeoutFails = outcome == "failed"
	strategy, _ := q.EffectiveArgs().String("x-dead-letter-strategy")
	r.NeverDropped = strategy == "at-least-once"
	if r.GroupHeader = GroupHeader(q.Args); r.GroupHeader == "" { // order by key overrides the implicit priorities of a quorum queue
		r.Priorities = prioritiesOf(q)
	}
	r.GroupConcurrency = int(validSetting(q, queuearg.GroupConcurrency, 1))
	r.DeliveryRate = DeliveryRate(q)
	r.KeepAcksMs = KeepAcksMs(q)
	r.Refuse, r.DeadLetterRefused = overflowMode(q)
	r.DeadLetterRefused = r.DeadLetterRefused && r.DeadLetter
	return r
}

// KeepAcksMs returns how long a queue keeps its acknowledged messages, or 0. A policy has no effect on a transient queue.
func KeepAcksMs(q *meta.Queue) int64 {
	age, _ := q.EffectiveArgs().String(queuearg.KeepAcknowledged)
	ms, ok := queuearg.ParseAge(age)
	if !ok || q.Owner != 0 {
		return 0
	}
	return min(ms, queuearg.DurationMsMax)
}

// overflowMode reports whether a full queue rejects new messages, and whether it dead-letters them.
func overflowMode(q *meta.Queue) (refuse, deadLetter bool) {
	overflow, _ := q.EffectiveArgs().String("x-overflow")
	if overflow != "reject-publish" && overflow != "reject-publish-dlx" {
		return false, false
	}
	refuse = intSetting(q, "x-max-length") >= 0 || intSetting(q, "x-max-length-bytes") >= 0
	return refuse, refuse && overflow == "reject-publish-dlx"
}

// Limited reports whether the queue has a length limit.
func (r Rules) Limited() bool { return r.MaxLength >= 0 || r.MaxBytes >= 0 }

// DropsHead reports whether a full queue drops messages from its head instead of rejecting new ones.
func (r Rules) DropsHead() bool { return r.Limited() && !r.Refuse }

// intSetting returns an effective integer setting of q, or -1 if it is not set.
func intSetting(q *meta.Queue, key string) int64 {
	if n, ok := q.EffectiveArgs().Int(key); ok {
		return n
	}
	return -1
}

// validSetting is intSetting for an argument whose stored value may be invalid, because a queue stores unknown ones unchecked.
func validSetting(q *meta.Queue, key string, fallback int64) int64 {
	if n := intSetting(q, key); n >= 0 && queuearg.Argument(key).Fault(n, nil) == "" {
		return n
	}
	return fallback
}

// CountsAttempts reports whether the queue counts delivery attempts.
func (r *Rules) CountsAttempts() bool { return r.DeliveryLimit >= 0 || r.Retry.Any() }

// CountsTimeouts reports whether a consumer timeout changes the counts of its message.
func (r *Rules) CountsTimeouts() bool {
	return r.Retry.Returned || r.TimeoutFails && r.CountsAttempts()
}

// Exhausted reports whether a number of failed attempts exceeds the delivery limit.
func (r *Rules) Exhausted(failed uint32) bool {
	return r.DeliveryLimit >= 0 && int64(failed) > r.DeliveryLimit
}

// OnArrival returns the settings needed to route a message to q: its x-message-ttl (negative if unset),
// whether it may reject the message, and whether it filters duplicates.
func OnArrival(q *meta.Queue) (ttlMs int64, mayRefuse, dedups bool) {
	mayRefuse, _ = overflowMode(q)
	v, _ := q.Args.Get(DedupExchange)
	dedups, _ = v.(bool)
	return MessageTTL(q), mayRefuse, dedups
}

// DeliveryTimeHeader returns the name of the queue's own header for the due times of messages, or "".
func DeliveryTimeHeader(q *meta.Queue) string {
	name, _ := q.EffectiveArgs().String(queuearg.DeliveryTimeHeader)
	return name
}

// MessageTTL returns a queue's x-message-ttl, or a negative value if it is unset.
func MessageTTL(q *meta.Queue) int64 { return intSetting(q, "x-message-ttl") }

// Expires returns a queue's x-expires, or a negative value if it is unset.
func Expires(q *meta.Queue) int64 { return intSetting(q, "x-expires") }

// DeliveryRate returns a queue's limit of deliveries per second, or 0 if it has none.
func DeliveryRate(q *meta.Queue) int64 {
	if q.IsStream() {
		return 0
	}
	return validSetting(q, queuearg.DeliveryRate, 0)
}

// SingleActive reports whether a queue has a single active consumer.
func SingleActive(q *meta.Queue) bool { return declaresSingleActive(q.Args) }

func declaresSingleActive(args mq.Table) bool {
	v, _ := args.Get("x-single-active-consumer")
	enabled, _ := v.(bool)
	return enabled
}

// AtomicTransactions reports whether a queue's arguments enable atomic transactions.
func AtomicTransactions(args mq.Table) bool {
	v, _ := args.Get(queuearg.AtomicTransactions)
	enabled, _ := v.(bool)
	return enabled
}

// ConsumerTimeout returns how many milliseconds a consumer may hold a delivery; 0 means unlimited. The
// argument of basic.consume overrides the queue's setting, which overrides defaultMs. As in RabbitMQ, that applies only to
// quorum queues, so that the workers of a classic one can hold a task until it is due.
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
	if queueMs := intSetting(q, ConsumerTimeoutArg); queueMs >= 0 {
		return uint64(queueMs), nil
	}
	if q.Type() != "quorum" {
		return 0, nil
	}
	return defaultMs, nil
}
