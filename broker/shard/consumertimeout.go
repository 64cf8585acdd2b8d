package shard

import (
	"math"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// A consumer with a timeout may hold a delivery only for so long. Then its
// queue's leader takes that one delivery back: it is ready again, at its place,
// and the consumer's home is told, so that a late settlement of it counts for
// nothing. Nothing is proposed, unless it has to wait (retry.go): who holds
// what is not replicated. A settlement that the home sent before it was told is
// committed as any other.

const (
	// A queue is looked through when a delivery may have timed out, but not again
	// within a timeoutLook-th of its shortest timeout, or timeoutLookMax.
	timeoutLook    = 10
	timeoutLookMax = time.Second
)

// clock is the time for dispatch.
func (l *lead) clock() uint32 {
	return uint32(min(1+time.Since(l.began)/peer.TimeoutUnit, math.MaxUint32))
}

// attach adds a consumer, or changes one.
func (l *lead) attach(q *ledQueue, c dispatch.Consumer) error {
	err := q.d.Attach(c)
	q.left, q.used = q.left && err != nil, q.used || err == nil
	if err == nil {
		q.lastUse = consumed
		l.await(q, c.Timeout)
	}
	return err
}

// await notes that a queue has a consumer with a timeout, if it is not 0. The
// caller touches the queue.
func (l *lead) await(q *ledQueue, patience uint32) {
	if patience == 0 {
		return
	}
	q.d.Time(l.clock())
	if q.shortestTimeout == 0 || patience < q.shortestTimeout {
		q.shortestTimeout = patience
		q.stopWatching() // it may be due sooner
	}
}

// setTimeout gives a consumer another timeout.
func (l *lead) setTimeout(q *ledQueue, k dispatch.Key, patience uint32) {
	q.d.SetTimeout(k, patience)
	if r := q.findRefused(k); r != nil {
		r.Timeout = patience
	}
	l.await(q, patience)
}

// watch sets the timer of a queue that has consumers with a timeout. Runs with
// mu held, after they had what they can take.
func (s *Replica) watch(q *ledQueue) {
	if q.timeoutTimer == nil && q.d.Unacked() > q.d.Withdrawn() {
		s.armTimeout(q, q.shortestTimeout+1)
	}
}

// armTimeout sets the timer of a queue to some units from now, but not beyond
// what the next delivery may have: its consumer's timeout can be the shortest.
func (s *Replica) armTimeout(q *ledQueue, units uint32) {
	l := s.lead
	units = min(units, q.shortestTimeout+1)
	wait := max(time.Duration(units)*peer.TimeoutUnit, min(time.Duration(q.shortestTimeout)*peer.TimeoutUnit/timeoutLook, timeoutLookMax))
	q.timeoutTimer = time.AfterFunc(wait, func() { s.findTimedOut(l, q) })
}

func (s *Replica) findTimedOut(l *lead, q *ledQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != l || l.queues[q.id] != q {
		return
	}
	s.requeueTimedOut(q)
	s.dispatch()
}

// requeueTimedOut takes back what has timed out, and tells the homes before any
// of it is handed out again. Runs with mu held.
func (s *Replica) requeueTimedOut(q *ledQueue) {
	l, now := s.lead, s.lead.clock()
	q.d.Time(now)
	var taken map[dispatch.Key][]mq.Seq
	next, waits := q.d.RequeueTimedOut(func(k dispatch.Key, seq mq.Seq) {
		if taken == nil {
			taken = map[dispatch.Key][]mq.Seq{}
		}
		taken[k] = append(taken[k], seq)
	})
	for k, seqs := range taken {
		s.stats.Returned += uint64(len(seqs))
		s.stats.Recalled += uint64(len(seqs))
		s.slog.Warn("consumer timeout, deliveries taken back", "vhost", q.rec.VHost, "queue", q.rec.Name,
			"peer", l.nodeOf[k.Run], "deliveries", len(seqs))
		s.recall(q, k, seqs)
		if q.rules.Retry.Returned { // else it is ready by now, and nothing has to be written
			s.countBack(q, false, func(each func(mq.Seq)) {
				for _, seq := range seqs {
					q.d.Withdraw(seq)
					each(seq)
				}
			})
		}
		l.touch(q)
	}
	q.stopWatching()
	if waits {
		s.armTimeout(q, next-now)
	}
}

// stopWatching stops the timer.
func (q *ledQueue) stopWatching() {
	if q.timeoutTimer != nil {
		q.timeoutTimer.Stop()
		q.timeoutTimer = nil
	}
}

// recall tells a consumer's home that deliveries were taken back.
func (s *Replica) recall(q *ledQueue, k dispatch.Key, seqs []mq.Seq) {
	f := fields.AppendUint([]byte{peer.FrameRecall}, uint64(s.group))
	f = fields.AppendUint(f, s.lead.term)
	f = fields.AppendUint(f, 1)
	s.lane.Send(s.lead.nodeOf[k.Run], peer.Unacked{Queue: q.id, Consumer: k.Consumer, Seqs: seqs}.Append(f))
}
