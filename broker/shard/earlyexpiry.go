package shard

import (
	"cmp"
	"math"
	"slices"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/mq"
	"warren/storage/segment"
)

// A message expires early if one before it lives longer. The leader keeps those in a timetable. If they do not fit into its
// memory, it keeps the earliest, and looks for the others when these are gone.

const (
	// earlyMinMs is how much earlier a message must expire. The nodes' clocks differ a little, and a queue with one TTL
	// should need no timetable. A message that is not early may thus leave so much too late. The early ones wait as
	// long, so that none overtakes a message with the same TTL.
	earlyMinMs = 50
	// earlyKeptMin is how many items a queue may have even if the budget is used up.
	earlyKeptMin = 4096
	// heldRecheckMs is how often a message is looked at again that has expired while a client holds it.
	heldRecheckMs = 1000

	timedMessageBytes = 24 // with the spare capacity of a timetable
	neverMs           = math.MaxInt64
)

type earlyExpiries struct {
	timetable
	horizonMs    int64 // those that expire from then on are missing
	isScanned    bool  // the others are complete
	chargedBytes int64
}

// noteArrival takes the expiry of a new message that is not scheduled.
func (ex *expiries) noteArrival(q *leaderQueue, seq mq.Seq, expiryMs int64) {
	e := &q.expiry
	isScanning := e.early != nil && !e.early.isScanned
	if e.latest.add(seq, expiryMs) || isScanning && expiryMs != 0 {
		ex.addEarly(q, seq, expiryMs)
	}
}

// latestExpiry follows the longest-lived of a queue's messages.
type latestExpiry struct {
	ms      int64
	seq     mq.Seq // the last message that lives about so long
	earlyMs int64  // the latest expiry of the others
}

// add reports whether the next message expires early.
func (l *latestExpiry) add(seq mq.Seq, expiryMs int64) (isEarly bool) {
	expiryMs = cmp.Or(expiryMs, neverMs)
	if expiryMs < l.ms-earlyMinMs {
		l.earlyMs = max(l.earlyMs, expiryMs)
		return true
	}

	l.ms, l.seq = max(l.ms, expiryMs), seq
	return false
}

// forgetRemoved lets a queue with one TTL do without a timetable again, once a message with a longer one has left.
func (l *latestExpiry) forgetRemoved(st *queue.Queue) {
	if first, ok := st.Next(1); !ok || first > l.seq {
		*l = latestExpiry{ms: l.earlyMs, seq: st.Last()}
	}
}

// addEarly spares the queue of an MQTT session, in which a delivery that has begun must not expire.
func (ex *expiries) addEarly(q *leaderQueue, seq mq.Seq, expiryMs int64) {
	if q.rec.Role != meta.ClientQueue || q.epoch.number != 0 {
		return
	}
	if q.expiry.early == nil {
		q.expiry.early = &earlyExpiries{horizonMs: neverMs, isScanned: true}
	}

	if expiryMs != queue.ExpiresAtOnce {
		expiryMs = mq.AddMs(expiryMs, earlyMinMs)
	}

	e := q.expiry.early
	if expiryMs >= e.horizonMs {
		return
	}
	e.add(seq, expiryMs)

	n := len(e.timetable)
	if n >= earlyKeptMin && !ex.mayIndexGrow(int64(n)*timedMessageBytes, e.chargedBytes) {
		slices.SortFunc(e.timetable, timedMessage.compare) // which is also a heap
		e.timetable, e.horizonMs = e.timetable[:n/2], e.timetable[n/2].atMs
	}
	if n%earlyKeptMin == 0 { // a scan adds many between two dispatches
		ex.chargeEarly(e)
	}
}

func (ex *expiries) chargeEarly(e *earlyExpiries) {
	ex.budget.Account(budget.MessageKeys).Adjust(&e.chargedBytes, int64(len(e.timetable))*timedMessageBytes)
}

// findEarly reads the expiries of a queue's messages.
func (ex *expiries) findEarly(q *leaderQueue) {
	ex.forgetEarly(q)
	last := ex.state.Queue(q.id).Last()
	if q.rec.Role != meta.ClientQueue || !ex.bodies.MayExpire(uint64(q.id)) {
		q.expiry.latest.add(last, 0)
		return
	}

	q.expiry.early = &earlyExpiries{horizonMs: neverMs}

	var latest latestExpiry
	ex.l.scanBodies(q, func(seq mq.Seq, r *segment.Record) {
		if queue.ScheduledTime(r.ExpiryMs) != 0 || !ex.l.stillServes(q) {
			return
		}
		if latest.add(seq, r.ExpiryMs) && !q.dispatcher.IsHeld(seq) && !q.dispatcher.IsDeferred(seq) {
			ex.addEarly(q, seq, r.ExpiryMs)
		}
		q.expiry.latest.ms, q.expiry.latest.seq = max(q.expiry.latest.ms, latest.ms), max(q.expiry.latest.seq, last)
	}, &q.expiry.early.isScanned)
}

// expireEarly withdraws the messages that have expired early, and returns when the next one does, or 0.
func (ex *expiries) expireEarly(q *leaderQueue, st *queue.Queue, nowMs int64, deliverable bool, excess *excess) (nextMs int64) {
	e := q.expiry.early
	q.expiry.latest.forgetRemoved(st)
	if e == nil {
		return 0
	}
	if e.isScanned && (q.count(st) == 0 || q.epoch.number != 0) {
		ex.forgetEarly(q)
		q.expiry.latest = latestExpiry{}
		return 0
	}

	e.compact(int(st.Count()), func(m timedMessage) bool { return !st.Live(m.seq) })
	ex.chargeEarly(e)

	nowMs = q.expiry.clock.read(nowMs)
	for n := 0; len(e.timetable) > 0 && e.firstMs() <= nowMs && q.epoch.number == 0; n++ {
		if n == expiryBatchMax {
			return nowMs
		}
		if ex.l.exits.isThrottled(q) {
			return 0 // the queue is dispatched again when its withdrawals are committed
		}

		m := e.timetable[0]
		e.removeFirst()
		expiryMs := q.expiryOf(m.seq, m.atMs)
		switch {
		case !st.Live(m.seq), q.dispatcher.IsWithdrawn(m.seq):
		case q.dispatcher.IsHeld(m.seq), q.dispatcher.IsDeferred(m.seq), expiryMs == queue.ExpiresAtOnce && deliverable:
			e.add(m.seq, nowMs+heldRecheckMs)
		case expiryMs > nowMs:
			e.add(m.seq, expiryMs)
		default:
			ex.l.exits.withdraw(q, m.seq, address.TimedOut)
			excess.subtract(q, m.seq)
		}
	}

	switch {
	case e.horizonMs == neverMs || !e.isScanned:
		return e.firstMs()
	case e.horizonMs > nowMs:
		return min(cmp.Or(e.firstMs(), neverMs), e.horizonMs)
	}
	ex.findEarly(q)
	return nowMs + earlyMinMs
}

func (ex *expiries) forgetEarly(q *leaderQueue) {
	if e := q.expiry.early; e != nil {
		ex.budget.Account(budget.MessageKeys).Adjust(&e.chargedBytes, 0)
		q.expiry.early = nil
	}
}
