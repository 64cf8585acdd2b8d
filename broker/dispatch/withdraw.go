package dispatch

import "warren/mq"

// A message that the leader removes (expired, over the length limit, or rejected and awaiting handover) is
// withdrawn: it is checked out to the leader until it is settled. It is not delivered, and neither a resume
// nor the end of an incarnation requeues it.

// leaderKey is the key of withdrawn messages. Incarnations start at 1, so it matches no consumer.
func leaderKey() Key { return Key{} }

// expiredKey is the leader's key for expired messages that await handover.
func expiredKey() Key { return Key{Consumer: 1} }

func (k Key) isLeader() bool { return k.Incarnation == leaderKey().Incarnation }

// First returns the head of the queue, which stays ready.
func (q *Queue) First(live Live) (seq mq.Seq, ok bool) {
	if q.ranks.isSorted() {
		seq, _, ok = q.FirstFrom(live, 0)
		return seq, ok
	}
	returns := *q.frontOfReturns(&q.returns, live)
	fresh, hasFresh := q.firstFresh(live)
	if len(returns) > 0 && (!hasFresh || returns[0] < fresh) {
		return returns[0], true
	}
	return fresh, hasFresh
}

// NextIsBefore reports whether a ready message certainly precedes seq, which is not ready. It returns false
// once the queue has had several priorities, because seqs then do not give the order.
func (q *Queue) NextIsBefore(live Live, seq mq.Seq) bool {
	if q.ranks.wasSorted() {
		return false
	}
	first, ok := q.Upcoming(live)
	return ok && first < seq
}

// Withdraw checks a live seq out to the leader. If a consumer held it, its prefetch credit is freed.
func (q *Queue) Withdraw(seq mq.Seq) { q.withdraw(seq, leaderKey()) }

// Expire withdraws an expired seq that stays live until its handover completes.
func (q *Queue) Expire(seq mq.Seq) { q.withdraw(seq, expiredKey()) }

func (q *Queue) withdraw(seq mq.Seq, k Key) {
	s := q.slots.get(seq)
	redelivered := s == slotReturned || s == slotDeferred || s == slotNone && q.IsInherited(seq)
	if holderIndex, held := s.holderIndex(); held {
		if q.holders[holderIndex].isLeader() {
			return
		}
		q.checkIn(seq, s)
		redelivered = true
	} else {
		q.uncountUnheld(s)
	}
	q.checkOut(seq, q.ensureHolder(k), true, redelivered)
}

// WithdrawFrom withdraws those of seqs that k holds and has not settled, and calls onWithdraw for each.
func (q *Queue) WithdrawFrom(k Key, seqs []mq.Seq, onWithdraw func(mq.Seq)) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	for _, seq := range seqs {
		// Skip settling seqs, which are already being removed. Withdrawing its last seq may free the holder,
		// after which no slot matches.
		if s := q.slots.get(seq); s.isHeldBy(i) && s&flagSettling == 0 {
			q.Withdraw(seq)
			onWithdraw(seq)
		}
	}
}

// WithdrawAll withdraws all seqs that k holds and has not settled, and calls onWithdraw for each.
func (q *Queue) WithdrawAll(k Key, onWithdraw func(mq.Seq)) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	var seqs []mq.Seq
	q.forEachHeld(i, func(seq mq.Seq, s slot) {
		if s&flagSettling == 0 {
			seqs = append(seqs, seq)
		}
	})
	q.WithdrawFrom(k, seqs, onWithdraw)
}

// Restore requeues a withdrawn or deferred seq at its original position, flagged as redelivered.
func (q *Queue) Restore(seq mq.Seq) {
	s := q.slots.get(seq)
	if s == slotDeferred {
		q.nDeferred--
		q.makeReady(seq, slotReturned)
	} else if i, held := s.holderIndex(); held && q.holders[i].isLeader() {
		q.requeueHeld(seq, s)
	}
}

// CancelWithdrawal is like Restore, for a seq that was ready when it was withdrawn. Its redelivered flag is unchanged.
func (q *Queue) CancelWithdrawal(seq mq.Seq) {
	s := q.slots.get(seq)
	i, held := s.holderIndex()
	switch {
	case !held || !q.holders[i].isLeader():
	case s&flagMaybeDelivered == 0:
		q.checkIn(seq, s)
		q.clearCheckoutTime(seq)
		q.makeReady(seq, slotUnsent)
	default:
		q.requeueHeld(seq, s)
	}
}

// Defer sets aside a live seq that is ready or withdrawn. It is neither ready nor checked out until Restore
// or Claim.
func (q *Queue) Defer(seq mq.Seq) {
	s := q.slots.get(seq)
	i, held := s.holderIndex()
	switch {
	case s == slotDeferred, held && !q.holders[i].isLeader():
		return
	case held:
		q.checkIn(seq, s)
		q.clearCheckoutTime(seq)
	default:
		q.uncountUnheld(s)
	}
	q.slots.set(seq, slotDeferred)
	q.nDeferred++
}

// Deferred returns the number of seqs set aside by Defer.
func (q *Queue) Deferred() int { return q.nDeferred }

// IsDeferred reports whether seq is deferred.
func (q *Queue) IsDeferred(seq mq.Seq) bool { return q.slots.get(seq) == slotDeferred }

// IsWithdrawn reports whether seq is checked out to the leader itself.
func (q *Queue) IsWithdrawn(seq mq.Seq) bool {
	i, held := q.slots.get(seq).holderIndex()
	return held && q.holders[i].isLeader()
}

// Withdrawn returns the number of seqs checked out to the leader.
func (q *Queue) Withdrawn() int { return q.countHeldBy(leaderKey()) + q.Expired() }

// Expired returns the number of seqs withdrawn by Expire.
func (q *Queue) Expired() int { return q.countHeldBy(expiredKey()) }

func (q *Queue) countHeldBy(k Key) int {
	if i, ok := q.byKey[k]; ok {
		return q.holders[i].nHeld
	}
	return 0
}

// CanDeliver reports whether a consumer can receive the next message.
func (q *Queue) CanDeliver() bool { return q.nextHolder() != noHolder }

// Credit returns how many new messages the consumers can receive at once. In a keyed queue it is 0, because
// each of them may have to wait.
func (q *Queue) Credit() int {
	if q.keyed != nil {
		return 0
	}
	return q.Capacity()
}
