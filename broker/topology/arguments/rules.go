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
	// NeverDropped is set for the at-least-once dead-letter strategy: dead letters wait without limit.
	NeverDropped bool
	Priorities   Priorities
	DeliveryRate int64  // deliveries per second; 0 means unlimited
	GroupHeader  string // the header by whose value messages are ordered; "" if there is none
	KeepAcksMs   int64  // how long acknowledged messages are kept; 0 if they are not
}

// RulesOf reads the arguments and policies of a queue.
func RulesOf(q *meta.Queue) Rules {
	r := Rules{MaxLength: intSetting(q, "x-max-length"), MaxBytes: intSetting(q, "x-max-length-bytes")}
	_, r.DeadLetter = q.EffectiveArgs().String(DeadLetterExchange)
	r.ExpiresMs = Expires(q)
	r.DeliveryLimit = queuearg.DeliveryLimitOf(q.EffectiveArgs())
	r.Retry = retryOf(q)
	strategy, _ := q.EffectiveArgs().String("x-dead-letter-strategy")
	r.NeverDropped = strategy == "at-least-once"
	if r.GroupHeader = GroupHeader(q.Args); r.GroupHeader == "" { // order by key overrides the implicit priorities of a quorum queue
		r.Priorities = prioritiesOf(q)
	}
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

// CountsAttempts reports whether the queue counts delivery attempts.
func (r *Rules) CountsAttempts() bool { return r.DeliveryLimit >= 0 || r.Retry.Any() }

// Exhausted reports whether a number of failed attempts exceeds the delivery limit.
func (r *Rules) Exhausted(failed uint32) bool {
	return r.DeliveryLimit >= 0 && int64(failed) > r.DeliveryLimit
}

// retryPolicy selects the requeued messages that are delayed: those whose delivery failed, those that were
// returned without a failure, or both. The delay is minMs per failed attempt, up to maxMs.
type retryPolicy struct {
	delayFailed, Returned bool
	minMs, maxMs          int64
}

// retryOf returns the effective retry policy of q. It is disabled unless the minimum delay is positive.
func retryOf(q *meta.Queue) (r retryPolicy) {
	minMs := intSetting(q, RetryMin)
	if minMs <= 0 {
		return retryPolicy{}
	}
	kind, _ := q.EffectiveArgs().String(RetryType)
	r.delayFailed = kind == "all" || kind == "failed"
	r.Returned = kind == "all" || kind == "returned"
	r.minMs, r.maxMs = min(minMs, queuearg.DurationMsMax), min(minMs, queuearg.DurationMsMax)
	if n := intSetting(q, RetryMax); n > 0 {
		r.maxMs = min(n, queuearg.DurationMsMax)
	}
	return r
}

func (r *retryPolicy) Any() bool { return r.delayFailed || r.Returned }

// DelayMs returns the delay of a requeued message. attempts is the number of failed attempts so far, and
// failed reports whether the latest one failed.
func (r *retryPolicy) DelayMs(attempts uint32, failed bool) int64 {
	if failed && !r.delayFailed || !failed && !r.Returned {
		return 0
	}
	n := max(1, int64(attempts))
	if n > r.maxMs/r.minMs {
		return r.maxMs
	}
	return r.minMs * n
}

// OnArrival returns the settings needed to route a message to q: its x-message-ttl (negative if unset),
// whether it may reject the message, and whether it filters duplicates.
func OnArrival(q *meta.Queue) (ttlMs int64, mayRefuse, dedups bool) {
	mayRefuse, _ = overflowMode(q)
	v, _ := q.Args.Get(DedupExchange)
	dedups, _ = v.(bool)
	return MessageTTL(q), mayRefuse, dedups
}

// MessageTTL returns a queue's x-message-ttl, or a negative value if it is unset.
func MessageTTL(q *meta.Queue) int64 { return intSetting(q, "x-message-ttl") }

// Expires returns a queue's x-expires, or a negative value if it is unset.
func Expires(q *meta.Queue) int64 { return intSetting(q, "x-expires") }

// DeliveryRate returns a queue's limit of deliveries per second, or 0 if it has none. Older builds stored the
// argument without checking it, so an invalid value is no limit.
func DeliveryRate(q *meta.Queue) int64 {
	if n := intSetting(q, queuearg.DeliveryRate); n > 0 && !q.IsStream() && queuearg.Argument(queuearg.DeliveryRate).Fault(n, nil) == "" {
		return n
	}
	return 0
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
// argument of basic.consume overrides the queue's setting, which overrides defaultMs.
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
	return defaultMs, nil
}
