package shard

import (
	"container/heap"
	"time"

	"warren/broker/address"
	"warren/broker/arguments"
	"warren/broker/dispatch"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// A message's expiry is a wall clock time that its home node computes when it
// routes it; the log only carries it. The leader acts on it, and only at the
// head of the queue, as RabbitMQ does: what is behind a message that lives
// longer stays counted until its turn comes.

// expiryWaitMax is how long the timer for expiries sleeps at most. A timer does not notice a jump
// of the wall clock, so this bounds how late messages are after one. A group has one timer.
const expiryWaitMax = time.Second

// expired reports whether a message that comes next must not be handed out.
func expired(expiryMs, nowMs int64, redelivered bool) bool {
	if expiryMs == queue.ExpiresAtOnce {
		return redelivered
	}
	return expiryMs != 0 && expiryMs <= nowMs
}

// expire removes an expired message that was picked for k. If too many are on
// their way out already, it goes back to the head instead, and waits there.
func (s *Replica) expire(q *ledQueue, k dispatch.Key, seq mq.Seq) bool {
	if s.throttled(q) {
		q.d.Return(k, []mq.Seq{seq})
		return false
	}
	s.leave(q, seq, address.TimedOut)
	return true
}

// removeHeads takes expired messages off the heads of a queue, and what is more
// than it may hold off the front. What remains at the heads is watched. Runs
// with mu held, after consumers had what they can take.
func (s *Replica) removeHeads(q *ledQueue, st *queue.Queue, nowMs int64) {
	q.exits.unread = false
	over := s.excess(q, st)
	if !q.mayExpire && !over.any() {
		return
	}
	// A consumer that gets nothing now waits for the delivered high-water mark
	// to be committed: what is ready is as good as taken.
	able := q.d.Able()
	soonestMs := s.expireHeads(q, st, nowMs, able, &over)
	for over.any() && !able && s.dropHead(q, st, &over) {
		soonestMs = s.expireHeads(q, st, nowMs, able, &over)
	}
	s.lead.expiries.set(q, soonestMs)
}

// expireHeads takes expired messages off the head of each rank (RabbitMQ 4.3,
// "Priority-Aware Message Expiration"), and returns when the first of those
// that remain there expires; 0 if none does.
func (s *Replica) expireHeads(q *ledQueue, st *queue.Queue, nowMs int64, able bool, over *excess) (soonestMs int64) {
	ready := false
	for rank := 0; q.mayExpire; {
		if s.throttled(q) {
			return 0 // looked at again with the next touch, when they are gone
		}
		seq, at, ok := q.d.FirstFrom(st, rank)
		if !ok {
			q.mayExpire = ready || st.Count() > 0
			break
		}
		expiryMs, known := s.bodies.Expiry(uint64(q.id), uint64(seq))
		if known && expired(expiryMs, nowMs, !able) {
			s.leave(q, seq, address.TimedOut)
			over.less(q, seq)
			rank = at
			continue
		}
		// One that is not known is on disk: the queue is touched when it is here.
		q.exits.unread = q.exits.unread || !known && q.rules.DeadLetter
		if known && expiryMs > 0 && (soonestMs == 0 || expiryMs < soonestMs) {
			soonestMs = expiryMs
		}
		ready, rank = true, at+1
	}
	return soonestMs
}

// dropHead takes one message off the front of a queue that holds too many: as
// in RabbitMQ, what would be handed out next, whatever its priority.
func (s *Replica) dropHead(q *ledQueue, st *queue.Queue, over *excess) bool {
	seq, ok := q.d.First(st)
	if !ok || s.throttled(q) {
		return false
	}
	s.exceeds(q, seq, address.TooMany)
	over.less(q, seq)
	return true
}

// findDue finds queues that this leader has not touched and that have an
// expiring head, a limit, notes of messages or some that leave them, or expire
// themselves. Runs with mu held.
func (s *Replica) findDue() {
	view := s.host.View()
	s.findExpiring()
	for _, id := range s.state.Queues() {
		if rec := s.living(view, id); rec != nil { // else it is gone, or QueuesCreated hears of it
			s.notice(rec)
		}
	}
}

// notice is findDue for one queue.
func (s *Replica) notice(rec *meta.Queue) {
	st := s.state.Queue(rec.ID)
	if st == nil || s.lead.queues[rec.ID] != nil {
		return
	}
	seq, ok := st.Next(1)
	if !ok {
		return
	}
	expiryMs, known := s.bodies.Expiry(uint64(rec.ID), uint64(seq))
	// With priorities there are other heads than the lowest seq.
	heads := s.prioritized[rec.ID] && arguments.RulesOf(rec).Priorities.Max > 0
	if !known || expiryMs != 0 || arguments.RulesOf(rec).DropsHead() || heads || rec.Keeper != meta.NoKeeper || st.Noted() || st.HandsOver() || s.state.AnyLeaves(rec.ID) {
		s.lead.touch(s.queue(rec))
	}
}

// expiries watches the heads of a leader's queues, and what waits in them: one
// timer, for what is due first. Guarded by Replica.mu.
type expiries struct {
	heads   dueHeap
	timer   *time.Timer
	armedMs int64 // when the timer goes off; 0 if it is not set
}

// set notes when the head of q expires; not in the future of any clock (0,
// ExpiresAtOnce) means that it is not watched.
func (e *expiries) set(q *ledQueue, headMs int64) {
	q.headMs = max(0, headMs)
	e.watch(q)
}

// watch gives q its place.
func (e *expiries) watch(q *ledQueue) {
	watched := q.dueMs != 0
	q.dueMs = q.headMs
	if q.dueMs == 0 || q.retryMs != 0 && q.retryMs < q.dueMs {
		q.dueMs = q.retryMs
	}
	switch {
	case q.dueMs == 0 && watched:
		heap.Remove(&e.heads, q.expiryAt)
	case q.dueMs != 0 && watched:
		heap.Fix(&e.heads, q.expiryAt)
	case q.dueMs != 0:
		heap.Push(&e.heads, q)
	}
}

// arm sets the timer for what is due first. Runs with mu held.
func (e *expiries) arm(s *Replica, l *lead) {
	if len(e.heads) == 0 || e.armedMs != 0 && e.armedMs <= e.heads[0].dueMs {
		return
	}
	now := s.nowMs()
	e.armedMs = min(e.heads[0].dueMs, now+expiryWaitMax.Milliseconds())
	wait := time.Duration(max(0, e.armedMs-now)) * time.Millisecond
	if e.timer == nil {
		e.timer = time.AfterFunc(wait, func() { s.headsDue(l) })
		return
	}
	e.timer.Reset(wait)
}

func (e *expiries) stop() {
	if e.timer != nil {
		e.timer.Stop()
	}
}

// headsDue looks at the queues whose heads have expired by now, or whose messages
// have waited long enough.
func (s *Replica) headsDue(l *lead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != l {
		return
	}
	e, now := &l.expiries, s.nowMs()
	e.armedMs = 0
	for len(e.heads) > 0 && e.heads[0].dueMs <= now {
		q := e.heads[0]
		if q.headMs != 0 && q.headMs <= now {
			e.set(q, 0)
			l.touch(q)
		}
		if q.retryMs != 0 && q.retryMs <= now {
			e.retry(q, 0)
			l.touch(q)
		}
	}
	e.arm(s, l)
	s.dispatch()
}

// dueHeap has the queue that is due first at its top.
type dueHeap []*ledQueue

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].dueMs < h[j].dueMs }

func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].expiryAt, h[j].expiryAt = i, j
}

// Push and Pop are heap's.
func (h *dueHeap) Push(x any) {
	q := x.(*ledQueue)
	q.expiryAt = len(*h)
	*h = append(*h, q)
}

func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return q
}
