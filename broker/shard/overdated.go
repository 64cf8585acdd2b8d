package shard

import (
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// A clock that is ahead stores an expiry that is too late, and that message would hold up all behind it. If the metadata
// say that such a clock may have dated it, a leader also expires a message that it has had for its whole TTL. It measures that
// with the monotonic clock, so no wall clock can make it early. Without such a record, the expiry is that of a longer
// TTL, which the message keeps.

// ttlWatch records that the messages up to last were in their queue at a time.
type ttlWatch struct {
	last  mq.Seq
	since time.Time
}

// correctOverdated returns the expiry of a head, or an earlier time at which it must be looked at again.
func (ex *expiries) correctOverdated(q *leaderQueue, st *queue.Queue, seq mq.Seq, storedMs, nowMs int64) int64 {
	ttlMs, w := ex.ttlOfHead(q, seq), &q.expiry.watch
	isPlausible := storedMs <= mq.AddMs(nowMs+ttlSlackMs, max(0, ttlMs))
	if ttlMs < 0 || isPlausible && seq > w.last {
		return storedMs
	}

	if seq > w.last {
		*w = ttlWatch{last: st.Last(), since: time.Now()}
	}
	watchedMs := time.Since(w.since).Milliseconds()

	if dateMs := storedMs - ttlMs; !ex.host.View().DatedAhead(dateMs, dateMs) {
		return min(storedMs, nowMs+ttlSlackMs+watchedMs) // the record may follow
	}
	return min(storedMs, mq.AddMs(nowMs, max(0, ttlMs-watchedMs)))
}

// ttlOfHead returns the TTL of a message, or a negative number if it is unknown. The queue may have got its own later.
func (ex *expiries) ttlOfHead(q *leaderQueue, seq mq.Seq) int64 {
	r, isResident := ex.bodies.PeekNoTouch(uint64(q.id), uint64(seq))
	if !isResident {
		return -1
	}

	if own := format.TTL(r.Body); own >= 0 {
		return own
	}
	return arguments.MessageTTL(q.rec)
}
