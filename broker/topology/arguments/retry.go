package arguments

import (
	"cmp"
	"math"

	"warren/fsm/meta"
	"warren/mq/queuearg"
)

// retryPolicy selects the requeued messages that are delayed: those whose delivery failed, those that were
// returned without a failure, or both.
type retryPolicy struct {
	delayFailed, Returned bool

	minMs         int64
	maxMs         int64 // 0 if it is not set
	multiplier    int64 // 0 selects RabbitMQ's linear growth
	jitterPercent int64
}

// Attempt describes a delivery that has ended with the return of its message.
type Attempt struct {
	HasFailed bool
	// Failures and Returns count the message's deliveries that have ended so, including this one.
	Failures, Returns uint32
}

// retryOf returns the effective retry policy of q. It is disabled unless the minimum delay is positive.
func retryOf(q *meta.Queue) retryPolicy {
	minMs := intSetting(q, RetryMin)
	if minMs <= 0 {
		return retryPolicy{}
	}

	kind, _ := q.EffectiveArgs().String(RetryType)
	return retryPolicy{
		delayFailed:   kind == "all" || kind == "failed",
		Returned:      kind == "all" || kind == "returned",
		minMs:         min(minMs, queuearg.DurationMsMax),
		maxMs:         min(max(0, intSetting(q, RetryMax)), queuearg.DurationMsMax),
		multiplier:    validSetting(q, RetryMultiplier, 0),
		jitterPercent: validSetting(q, RetryJitter, 0),
	}
}

func (r *retryPolicy) Any() bool { return r.delayFailed || r.Returned }

// DelayMs returns the delay of a requeued message. chance, from 0 to 1, selects one of those that the jitter allows.
func (r *retryPolicy) DelayMs(a Attempt, chance float64) int64 {
	if a.HasFailed && !r.delayFailed || !a.HasFailed && !r.Returned {
		return 0
	}

	limit := float64(cmp.Or(r.maxMs, queuearg.DurationMsMax))
	delay := min(r.growth(a)*float64(r.minMs), limit)

	// The range ends at the limit. If longer delays were cut, half of the jobs that have reached it would return together.
	jitter := delay * float64(r.jitterPercent) / 100
	shortest, longest := delay-jitter, min(delay+jitter, limit)
	return max(1, int64(shortest+chance*(longest-shortest)))
}

// LongestMs returns the longest delay that any message can get.
func (r *retryPolicy) LongestMs() int64 {
	last := Attempt{HasFailed: r.delayFailed, Failures: math.MaxUint32, Returns: math.MaxUint32}
	return r.DelayMs(last, 1)
}

// growth returns the ratio of a delay to the first one.
func (r *retryPolicy) growth(a Attempt) float64 {
	switch {
	case r.multiplier > 0 && r.Returned: // basic.nack is no failure, but a worker that uses it expects to back off
		return math.Pow(float64(r.multiplier), float64(max(1, a.Returns)-1))
	case r.multiplier > 0:
		return math.Pow(float64(r.multiplier), float64(max(1, a.Failures)-1))
	case r.maxMs > 0:
		return float64(max(1, a.Failures))
	}
	return 1
}
