package shard

import (
	"container/heap"
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

// A queue with x-delayed-retry-type delays returned messages (RabbitMQ 4.3, "Quorum Queues": delayed
// retry). The leader commits a wall clock time with the message's counts, so the delay
// survives a failover. A delayed message has no holder, and a purge removes it. It returns to its place
// when the delay is over, and cannot expire earlier.

const (
	// retryHeapSlack is how many stale items the heap may have before they can cause a compaction.
	retryHeapSlack = 64
)

// retries delays the messages that consumers return.
type retries struct{ featureBase }

// delayedRetries are a queue's delayed messages by due time: 16 bytes for each.
type delayedRetries struct {
	dueHeap        delayHeap
	inheritPending bool // the messages that an earlier leader delayed are not in dueHeap yet
}

func (q *leaderQueue) delayRetry(seq mq.Seq, dueMs int64) {
	if q.retries == nil {
		q.retries = &delayedRetries{}
	}
	q.dispatcher.Defer(seq)
	heap.Push(&q.retries.dueHeap, delayedMessage{dueMs, seq})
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
	w.compact(q, st, retryHeapSlack)
	for n := 0; n < returnsBatchMax && len(w.dueHeap) > 0; n++ { // if more are due, the timer fires again at once
		next := w.dueHeap[0]
		stale := next.isStale(q, st)
		if !stale && next.dueMs > nowMs {
			break
		}
		heap.Pop(&w.dueHeap)
		if !stale {
			q.dispatcher.Restore(next.seq)
		}
	}
	if len(w.dueHeap) == 0 {
		w.dueHeap = nil
		return 0
	}
	return w.dueHeap[0].dueMs
}

// isStale reports whether a heap item is obsolete, because its message was settled or purged, or a client
// holds it.
func (d delayedMessage) isStale(q *leaderQueue, st *queue.Queue) bool {
	return !q.dispatcher.IsDeferred(d.seq) || st.DueTime(d.seq) != d.dueMs
}

// compact removes stale items from the heap. If slack is positive, it does so only when the heap has more
// than slack items and most of them are stale.
func (w *delayedRetries) compact(q *leaderQueue, st *queue.Queue, slack int) {
	if n, nDeferred := len(w.dueHeap), q.dispatcher.Deferred(); n == nDeferred || slack > 0 && (n <= slack || n <= 2*nDeferred) {
		return
	}
	w.dueHeap = slices.DeleteFunc(w.dueHeap, func(d delayedMessage) bool { return d.isStale(q, st) })
	w.dueHeap = slices.Clone(w.dueHeap)
	heap.Init(&w.dueHeap)
}

// restore makes a returned message ready, or delays it until it is due.
func (re *retries) restore(q *leaderQueue, seq mq.Seq) {
	if st := re.state.Queue(q.id); st != nil && st.DueTime(seq) > re.nowMs() {
		q.delayRetry(seq, st.DueTime(seq))
	} else {
		q.dispatcher.Restore(seq)
	}
}
