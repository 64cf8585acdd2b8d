package dispatch

import "warren/mq"

// What leaves a queue by the leader's own decision, because it has expired or
// is one too many, or because it was rejected and goes to another queue first,
// is withdrawn: checked out to the leader itself until it is settled. No
// consumer gets it any more, and no run's end or resume brings it back.

// leaderKey is the leader itself. Runs count from 1, so nobody else has one of 0.
func leaderKey() Key { return Key{} }

// expiredKey is the leader with what has expired and is still on its way to another
// queue.
func expiredKey() Key { return Key{Consumer: 1} }

func (k Key) isLeader() bool { return k.Incarnation == leaderKey().Incarnation }

// First returns the ready seq that comes first, the head of the queue. It
// stays ready.
func (q *Queue) First(live Live) (seq mq.Seq, ok bool) {
	if q.ranks.isSorted() {
		seq, _, ok = q.FirstFrom(live, 0)
		return seq, ok
	}
	q.trimReturns(&q.returns, live)
	fresh, any := q.firstFresh(live)
	if len(q.returns) > 0 && (!any || q.returns[0] < fresh) {
		return q.returns[0], true
	}
	return fresh, any
}

// NextIsBefore reports whether a message is ready that certainly comes before seq, which is not
// ready. In a queue that has had several priorities, seqs do not tell the order, and none does.
func (q *Queue) NextIsBefore(live Live, seq mq.Seq) bool {
	if q.ranks != nil && q.ranks.by != nil {
		return false
	}
	first, ok := q.First(live)
	return ok && first < seq
}

// Withdraw takes a live seq from whoever has it and checks it out to the
// leader. If that was a consumer, its prefetch credit is free.
func (q *Queue) Withdraw(seq mq.Seq) { q.withdraw(seq, leaderKey()) }

// Expire withdraws a live seq that has expired and stays until another queue has it.
func (q *Queue) Expire(seq mq.Seq) { q.withdraw(seq, expiredKey()) }

func (q *Queue) withdraw(seq mq.Seq, k Key) {
	s := q.out.get(seq)
	before := s == returned || s == deferred || s == none && seq <= q.opened
	if by, held := s.held(); held {
		if q.holders[by].isLeader() {
			return
		}
		q.checkIn(seq, s)
		before = true
	} else {
		q.uncountUnheld(s)
	}
	q.checkOut(seq, q.ensureHolder(k), true, before)
}

// WithdrawFrom withdraws what k holds of seqs and has not settled, and calls
// each with it.
func (q *Queue) WithdrawFrom(k Key, seqs []mq.Seq, each func(mq.Seq)) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	for _, seq := range seqs {
		// Without settling: what is on its way out needs no second decision.
		// With its last seq the holder itself may go, and then nothing is its.
		if s := q.out.get(seq); s.isHeldBy(i) && s&settling == 0 {
			q.Withdraw(seq)
			each(seq)
		}
	}
}

// WithdrawAll withdraws all that k holds and has not settled, and calls each
// with it.
func (q *Queue) WithdrawAll(k Key, each func(mq.Seq)) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	var seqs []mq.Seq
	q.forEachHeld(i, func(seq mq.Seq, s slot) {
		if s&settling == 0 {
			seqs = append(seqs, seq)
		}
	})
	q.WithdrawFrom(k, seqs, each)
}

// Restore makes what was withdrawn or deferred ready again, at its place and
// redelivered.
func (q *Queue) Restore(seq mq.Seq) {
	s := q.out.get(seq)
	if s == deferred {
		q.nDeferred--
		q.makeReady(seq, returned)
	} else if i, held := s.held(); held && q.holders[i].isLeader() {
		q.requeueHeld(seq, s)
	}
}

// Keep is Restore for what was withdrawn when it was ready: it stays after all, as if
// nothing had been.
func (q *Queue) Keep(seq mq.Seq) {
	s := q.out.get(seq)
	i, held := s.held()
	switch {
	case !held || !q.holders[i].isLeader():
	case s&maybeDelivered == 0:
		q.checkIn(seq, s)
		q.clearCheckoutTime(seq)
		q.makeReady(seq, unsent)
	default:
		q.requeueHeld(seq, s)
	}
}

// Defer makes a live seq that is ready, or withdrawn, nobody's: it is not ready
// and not checked out until Restore, or until somebody's claim to it.
func (q *Queue) Defer(seq mq.Seq) {
	s := q.out.get(seq)
	i, held := s.held()
	switch {
	case s == deferred, held && !q.holders[i].isLeader():
		return
	case held:
		q.checkIn(seq, s)
		q.clearCheckoutTime(seq)
	default:
		q.uncountUnheld(s)
	}
	q.out.set(seq, deferred)
	q.nDeferred++
}

// Deferred is how many seqs are deferred.
func (q *Queue) Deferred() int { return q.nDeferred }

// IsDeferred reports whether seq is deferred.
func (q *Queue) IsDeferred(seq mq.Seq) bool { return q.out.get(seq) == deferred }

// IsWithdrawn reports whether seq is checked out to the leader itself.
func (q *Queue) IsWithdrawn(seq mq.Seq) bool {
	i, held := q.out.get(seq).held()
	return held && q.holders[i].isLeader()
}

// Withdrawn is how many seqs are checked out to the leader itself.
func (q *Queue) Withdrawn() int { return q.heldBy(leaderKey()) + q.Expired() }

// Expired is how many of them Expire withdrew.
func (q *Queue) Expired() int { return q.heldBy(expiredKey()) }

func (q *Queue) heldBy(k Key) int {
	if i, ok := q.byKey[k]; ok {
		return q.holders[i].held
	}
	return 0
}

// Able reports whether there is a consumer that would get the next message.
func (q *Queue) Able() bool { return q.nextHolder() != noHolder }

// Credit is how many messages the consumers would take if they were ready.
func (q *Queue) Credit() int {
	if q.nextHolder() == noHolder {
		return 0
	}
	if q.singleActive {
		return q.holders[q.active].credit()
	}
	return q.credit
}
