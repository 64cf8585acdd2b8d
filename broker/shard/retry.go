package shard

import (
	"container/heap"
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

// A queue with x-delayed-retry-type does not hand out at once what came back to
// it (RabbitMQ 4.3, "Quorum Queues": delayed retry). The leader that takes a
// message back computes a wall clock time, and commits it with the counts of
// the message (attempts.go): so a message waits until the same time, whoever
// leads then. While it waits it is nobody's, and goes with a purge; it
// expires when its wait is over, and not before. Then it is at its place again.

const (
	// waitsSlack is how many messages that do not wait any more may be among
	// those that do, if they are not more than these.
	waitsSlack = 64
)

// delayedRetries are the messages of a queue that wait, by when they are due: 16 bytes
// for each.
type delayedRetries struct {
	due    delays
	unread bool // an earlier leader's are not in it yet
}

// wait makes a message wait that this leader has withdrawn.
func (q *ledQueue) wait(seq mq.Seq, dueMs int64) {
	if q.delayed == nil {
		q.delayed = &delayedRetries{}
	}
	q.d.Defer(seq)
	heap.Push(&q.delayed.due, delayed{dueMs, seq})
}

// cameAndGo hears which messages came out of a backup, and which leave for another queue.
func (l *lead) cameAndGo(s *Replica, fx *queue.Effects) {
	for i := range fx.Restored {
		l.restored(s, &fx.Restored[i])
	}
	for i := range fx.Moving {
		l.moving(s, &fx.Moving[i])
	}
	for i := range fx.Regrouped {
		l.regrouped(s, &fx.Regrouped[i])
	}
}

// restored hears that a message came out of a backup. The state has what a later leader
// needs of its past; this one tells whoever gets it that it is redelivered if it may be,
// and lets it wait until the time until which it had to wait there.
func (l *lead) restored(s *Replica, r *queue.Restored) {
	q, st := l.queues[r.Queue], s.state.Queue(r.Queue)
	if q == nil || st == nil || !st.Live(r.Seq) {
		return
	}
	q.d.OpenAt(min(r.Seq, st.HighWater()))
	if r.DueMs > s.nowMs() && !q.d.Held(r.Seq) && !q.d.IsDeferred(r.Seq) {
		q.wait(r.Seq, r.DueMs)
	}
}

// noteDelays notes that an earlier leader let messages wait. Which of them still
// do is looked at when it is known what clients hold.
func (q *ledQueue) noteDelays(st *queue.Queue) {
	st.EachDue(func(mq.Seq, int64) {
		if q.delayed == nil {
			q.delayed = &delayedRetries{unread: true}
		}
	})
}

// endDelays makes ready what is due, and watches what is due next. Runs with mu
// held, in dispatch.
func (s *Replica) endDelays(q *ledQueue, st *queue.Queue) {
	w, nowMs := q.delayed, s.nowMs()
	if w.unread {
		w.unread = false
		st.EachDue(func(seq mq.Seq, dueMs int64) {
			if dueMs > nowMs && !q.d.Held(seq) && !q.d.IsDeferred(seq) {
				q.wait(seq, dueMs)
			}
		})
	}
	w.pack(q, st, waitsSlack)
	for len(w.due) > 0 {
		next := w.due[0]
		over := next.over(q, st)
		if !over && next.dueMs > nowMs {
			break
		}
		heap.Pop(&w.due)
		if !over {
			q.d.Restore(next.seq)
		}
	}
	if len(w.due) == 0 {
		w.due = nil
		s.lead.expiries.retry(q, 0)
		return
	}
	s.lead.expiries.retry(q, w.due[0].dueMs)
}

// over reports whether a message does not wait for this time any more: it is
// settled or purged, or a client turned out to have it.
func (d delayed) over(q *ledQueue, st *queue.Queue) bool {
	return !q.d.IsDeferred(d.seq) || st.Due(d.seq) != d.dueMs
}

// pack takes out what does not wait any more, if that is more than some and most of it.
// With slack 0 nothing of it is left.
func (w *delayedRetries) pack(q *ledQueue, st *queue.Queue, slack int) {
	if n, wait := len(w.due), q.d.Deferred(); n == wait || slack > 0 && (n <= slack || n <= 2*wait) {
		return
	}
	w.due = slices.DeleteFunc(w.due, func(d delayed) bool { return d.over(q, st) })
	w.due = slices.Clone(w.due)
	heap.Init(&w.due)
}

// retry notes when the first message that waits in q is due; 0 if none waits.
func (e *expiries) retry(q *ledQueue, dueMs int64) {
	q.retryMs = dueMs
	e.watch(q)
}
