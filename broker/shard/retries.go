package shard

import (
	"warren/fsm/queue"
	"warren/mq"
)

// A queue with x-delayed-retry-type delays returned messages (RabbitMQ 4.3, "Quorum Queues": delayed
// retry). The leader commits a wall clock time with the message's counts, so the delay
// survives a failover. A delayed message has no holder, and a purge removes it. It returns to its place
// when the delay is over, and cannot expire earlier.

// retries delays the messages that consumers return.
type retries struct{ featureBase }

// delayedRetries are a queue's delayed messages by due time.
type delayedRetries struct {
	due            timetable
	inheritPending bool // the messages that an earlier leader delayed are not in due yet
}

func (q *leaderQueue) delayRetry(seq mq.Seq, dueMs int64) {
	if q.dispatcher.IsScheduled(seq) { // the time is that of its next occurrence
		return
	}

	if q.retries == nil {
		q.retries = &delayedRetries{}
	}
	q.dispatcher.Defer(seq)
	q.retries.due.add(seq, dueMs)
}

// applyRestored handles a message that was restored from a backup. Later leaders find its delivery history in
// the replicated state. This leader flags it as redelivered if it may have been delivered, and continues its
// delay.
func (re *retries) applyRestored(r *queue.Restored) {
	re.l.highWaters.forgetStart(r.Queue)
	q, st := re.l.queues[r.Queue], re.state.Queue(r.Queue)
	if q == nil || st == nil || !st.Live(r.Seq) {
		return
	}
	q.dispatcher.InheritHighWater(min(r.Seq, st.HighWater()))
	if r.DueMs > re.nowMs() && !q.dispatcher.IsHeld(r.Seq) && !q.dispatcher.IsDeferred(r.Seq) {
		q.delayRetry(r.Seq, r.DueMs)
	}
}

// inheritRetries records that an earlier leader delayed messages. releaseDue reads them after the nodes
// have resumed.
func (q *leaderQueue) inheritRetries(st *queue.Queue) {
	st.EachDueTime(func(mq.Seq, int64) {
		if q.retries == nil {
			q.retries = &delayedRetries{inheritPending: true}
		}
	})
}

// releaseDue makes the due messages ready, and returns when the next one is due, or 0.
func (re *retries) releaseDue(q *leaderQueue, st *queue.Queue) (nextMs int64) {
	w, nowMs := q.retries, re.nowMs()
	if w.inheritPending {
		w.inheritPending = false
		st.EachDueTime(func(seq mq.Seq, dueMs int64) {
			if dueMs > nowMs && !q.dispatcher.IsHeld(seq) && !q.dispatcher.IsDeferred(seq) {
				q.delayRetry(seq, dueMs)
			}
		})
	}

	isStale := q.isStaleRetry(st)
	w.due.compact(q.dispatcher.Deferred(), isStale)
	for n := 0; n < returnsBatchMax && len(w.due) > 0; n++ { // if more are due, the timer fires again at once
		switch next := w.due[0]; {
		case isStale(next):
		case next.atMs > nowMs:
			return next.atMs
		default:
			q.dispatcher.Restore(next.seq)
		}
		w.due.removeFirst()
	}
	return w.due.firstMs()
}

// isStaleRetry returns the test for an item whose message was settled or purged, or is held by a client.
func (q *leaderQueue) isStaleRetry(st *queue.Queue) func(timedMessage) bool {
	return func(m timedMessage) bool { return !q.dispatcher.IsDeferred(m.seq) || st.DueTime(m.seq) != m.atMs }
}

// restore makes a returned message ready, or delays it until it is due.
func (re *retries) restore(q *leaderQueue, seq mq.Seq) {
	if st := re.state.Queue(q.id); st != nil && st.DueTime(seq) > re.nowMs() {
		q.delayRetry(seq, st.DueTime(seq))
	} else {
		q.dispatcher.Restore(seq)
	}
}
