package shard

import (
	"math"
	"slices"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/ordered"
	"warren/mq"
)

// When a consumer holds a delivery beyond its timeout, the leader requeues that message and notifies the
// consumer's node. Holders are not replicated, so nothing is proposed unless the timeout is counted (returns.go). A
// settlement that the node sent before the notification is committed as usual; for others, see latesettlement.go.
//
// The consumer is then on probation (see package dispatch). Its node repeats that state, and the ages of its
// deliveries, to each new leader.

const (
	// A queue is scanned when a delivery may have timed out. The minimum scan interval is its shortest
	// timeout divided by timeoutScanDivisor, capped at timeoutScanMax.
	timeoutScanDivisor = 10
	timeoutScanMax     = time.Second
	// clockStart is the time at which a term begins. It leaves three years for the ages of earlier deliveries.
	clockStart = 1 << 30
)

type timeouts struct{ featureBase }

type queueTimeout struct {
	shortest uint32      // shortest timeout of the queue's consumers; 0 if none has a timeout
	timer    *time.Timer // set while such a consumer may hold a message, or is on probation
	// lateVerdicts holds the late settlements that could not be applied when they arrived.
	lateVerdicts ordered.Map[mq.Seq, lateVerdict]
}

func (ts *timeouts) stop() { ts.l.eachQueue(ts.forget) }

// clock returns the current time in the unit of dispatch.Queue.SetTime.
func (ts *timeouts) clock() uint32 {
	return uint32(min(clockStart+time.Since(ts.l.termStart)/peer.TimeoutUnit, math.MaxUint32))
}

// noteTimeout records a consumer's timeout, unless it is 0. The caller must mark the queue for dispatch.
func (ts *timeouts) noteTimeout(q *leaderQueue, timeout uint32) {
	if timeout == 0 {
		return
	}
	q.dispatcher.SetTime(ts.clock())
	ts.l.stalls.withTimeouts[q.id] = true
	if q.timeout.shortest == 0 || timeout < q.timeout.shortest {
		q.timeout.shortest = timeout
		ts.forget(q) // stop the timer, because the next timeout may be due sooner
	}
}

// inherit continues the timeouts of the messages that a node has reported as held by k.
func (ts *timeouts) inherit(q *leaderQueue, k dispatch.Key, held *peer.Unacked) {
	q.dispatcher.SetTimeout(k, held.Timeout)
	for i := range min(len(held.Seqs), len(held.Ages)) {
		q.dispatcher.Backdate(k, held.Seqs[i], held.Ages[i])
	}
	ts.forget(q)
	ts.arm(q, 1)
}

// Progressed handles a peer.FrameProgress. It restarts the timeouts of those messages that the consumer still holds.
func (s *Replica) Progressed(p peer.Progress) {
	s.withTerm(p.Term, func(l *leader) {
		q := l.queues[p.Queue]
		if q == nil {
			return
		}

		if q.timeout.shortest > 0 {
			q.dispatcher.SetTime(l.timeouts.clock())
		}
		q.dispatcher.RecordProgress(p.Key, p.Seqs)
	})
}

// armIfUnacked sets the timer of a queue that has consumers with a timeout. It runs after their deliveries.
func (ts *timeouts) armIfUnacked(q *leaderQueue) {
	needsScan := q.dispatcher.Unacked() > q.dispatcher.Withdrawn() || q.dispatcher.HasProbation()
	if q.timeout.timer == nil && needsScan {
		ts.arm(q, q.timeout.shortest+1)
	}
}

// arm sets a queue's timer. The delay is capped at the shortest timeout, because the next delivery may go to
// the consumer with that timeout.
func (ts *timeouts) arm(q *leaderQueue, units uint32) {
	units = min(units, q.timeout.shortest+1)
	wait := max(time.Duration(units)*peer.TimeoutUnit, min(time.Duration(q.timeout.shortest)*peer.TimeoutUnit/timeoutScanDivisor, timeoutScanMax))
	q.timeout.timer = ts.l.after(wait, func() {
		if ts.l.stillServes(q) {
			ts.requeueTimedOut(q)
		}
	})
}

// requeueTimedOut requeues timed-out deliveries, and notifies their nodes before any redelivery.
func (ts *timeouts) requeueTimedOut(q *leaderQueue) {
	if q.rules.CountsTimeouts() && ts.l.relocations.isAway(q.id) { // the log would refuse the counts; the next group continues the timeouts
		ts.forget(q)
		ts.arm(q, 1)
		return
	}
	now := ts.clock()
	q.dispatcher.SetTime(now)
	if q.dispatcher.HasProbation() {
		q.dispatcher.ReviewProbations()
		ts.l.markDirty(q)
	}

	var timedOut map[dispatch.Key][]mq.Seq
	next, hasNext := q.dispatcher.RequeueTimedOut(func(k dispatch.Key, seq mq.Seq) {
		if timedOut == nil {
			timedOut = map[dispatch.Key][]mq.Seq{}
		}
		timedOut[k] = append(timedOut[k], seq)
	})
	for k, seqs := range timedOut {
		ts.stats.Returned += uint64(len(seqs))
		ts.stats.Revoked += uint64(len(seqs))
		ts.slog.Warn("consumer timed out; its unacknowledged messages were requeued", "vhost", q.rec.VHost, "queue", q.rec.Name,
			"peer", ts.l.homes.nodeOf[k.Incarnation], "deliveries", len(seqs))
		q.dispatcher.RecordTimeout(k, len(seqs))
		ts.sendTimedOut(q, k, seqs, now)
		ts.applyLateVerdicts(q, seqs)
		if q.rules.CountsTimeouts() { // otherwise the messages are ready at once, and nothing is proposed
			ts.l.returns.proposeCounts(q, ts.isFailure(q), nil, func(each func(mq.Seq)) {
				for _, seq := range slices.DeleteFunc(seqs, q.dispatcher.IsWithdrawn) {
					q.dispatcher.Withdraw(seq)
					each(seq)
				}
			})
		}
		ts.l.markDirty(q)
	}
	ts.forget(q)
	if hasNext {
		ts.arm(q, next-now)
	}
}

// isFailure reports whether a timeout is a failed attempt. It is none while workers cannot report their progress.
func (ts *timeouts) isFailure(q *leaderQueue) bool {
	return q.rules.TimeoutFails && ts.host.View().Level() >= meta.LevelProgress
}

func (ts *timeouts) forget(q *leaderQueue) {
	if q.timeout.timer != nil {
		q.timeout.timer.Stop()
		q.timeout.timer = nil
	}
}

func (ts *timeouts) sendTimedOut(q *leaderQueue, k dispatch.Key, seqs []mq.Seq, now uint32) {
	notice := peer.TimedOut{
		Term:            ts.l.term,
		Held:            []peer.Unacked{{Queue: q.id, Consumer: k.Consumer, Seqs: seqs}},
		BeginsProbation: true,
		Time:            now,
	}
	ts.lane.Send(ts.l.homes.nodeOf[k.Incarnation], peer.NewFrame(peer.FrameTimedOut, ts.group, notice.Layout))
}
