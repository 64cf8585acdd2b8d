package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10"
)

// scratchCapMax is the largest capacity of a scratch slice that a session retains.
const scratchCapMax = 256

// deliveryState holds the deliveries of a session that its client has not settled.
type deliveryState struct {
	// The write queue's lock guards these.
	unsettled       frontend.UnackedSet[*consumerLink] // by delivery ID
	newestID        uint64
	newestRevokedID uint64 // the highest ID that the broker released after a timeout

	// Scratch slices of the handler.
	taken []unsettled
	held  []mq.Held
}

// unsettled is a delivery that was taken from a deliveryState.
type unsettled struct {
	id   uint64
	held mq.Held
	link *consumerLink
}

func (d *deliveryState) fillState(s *frontend.ChannelState) { s.Unacked = d.unsettled.Len() }

// widenRange converts the delivery IDs of a disposition. The range may wrap around, and may include IDs that are
// not in use yet; the result excludes those. It is empty if last < first.
func (d *deliveryState) widenRange(wireFirst, wireLast uint32) (first, last uint64) {
	first = d.newestID - uint64(uint32(d.newestID)-wireFirst)
	return first, min(first+uint64(wireLast-wireFirst), d.newestID)
}

// takeUnsettled removes the deliveries from first to last, and appends them to dst.
func (s *session) takeUnsettled(dst []unsettled, first, last uint32) []unsettled {
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	from, to := s.deliveries.widenRange(first, last)
	s.deliveries.unsettled.TakeFunc(from, to, func(id uint64, h mq.Held, k *consumerLink) bool {
		dst = append(dst, unsettled{id, h, k})
		k.unsettledCount--
		return true
	})
	return dst
}

// isOutcome reports whether a state ends a delivery to a consumer.
func isOutcome(state *wire.State) bool {
	return state.Kind == wire.Accepted || state.Kind == wire.Rejected || state.Kind == wire.Released || state.Kind == wire.Modified
}

// settlementOf returns the verdict and the annotations of an outcome.
func settlementOf(outcome *wire.State) (s mq.Settlement, err error) {
	switch {
	case outcome.Kind == wire.Accepted:
		s.Verdict = mq.Ack
	case outcome.Kind == wire.Rejected, outcome.UndeliverableHere:
		s.Verdict = mq.Discard
	case outcome.DeliveryFailed:
		s.Verdict = mq.Fail
	default:
		s.Verdict = mq.Requeue
	}
	if outcome.Kind == wire.Modified {
		s.Annotations, err = amqp10.ReturnAnnotations(outcome.Annotations)
	}
	return s, err
}

// handleDisposition settles the deliveries that a receiver's disposition covers. It ignores IDs that are not in
// use, because a link's end or a timeout may have settled them.
func (s *session) handleDisposition(d *wire.Disposition) error {
	if d.Last < d.First && int32(d.Last-d.First) < 0 { // otherwise the range wraps around
		return wire.Errorf(wire.InvalidField, "a disposition's last (%d) precedes its first (%d)", d.Last, d.First)
	}
	hasOutcome := isOutcome(&d.State)
	if !hasOutcome && !d.Settled {
		return nil // the client reports progress
	}
	settlement, err := settlementOf(&d.State)
	if err != nil {
		return err
	}
	defer s.settleRevoked(d)
	if d.State.Transactional {
		return s.stageDisposition(d, settlement)
	}
	taken := s.takeUnsettled(s.deliveries.taken[:0], d.First, d.Last)
	if !d.Settled {
		s.answerRevoked(d, taken)
	}
	for rest := taken; len(rest) > 0 && err == nil; {
		n := len(rest)
		switch {
		case !hasOutcome:
			n = countLeading(rest, func(i int) bool { return rest[i].link == rest[0].link })
			settlement = rest[0].link.defaultOutcome
		case !d.Settled: // receiver settle mode "second"
			n = countLeading(rest, func(i int) bool { return rest[i].id == rest[0].id+uint64(i) })
			settlement.Confirm = &settlementAnswer{s, rest[0].id, rest[n-1].id, wire.State{
				Kind: d.State.Kind, DeliveryFailed: d.State.DeliveryFailed, UndeliverableHere: d.State.UndeliverableHere,
			}}
		}
		err, rest = s.settle(settlement, rest[:n]), rest[n:]
	}
	if clear(taken); cap(taken) <= scratchCapMax {
		s.deliveries.taken = taken
	}
	return err
}

// countLeading returns the length of the longest prefix of all whose indexes match. It is at least 1.
func countLeading(all []unsettled, match func(i int) bool) int {
	n := 1
	for n < len(all) && match(n) {
		n++
	}
	return n
}

// settle passes a settlement of deliveries to the broker.
func (s *session) settle(settlement mq.Settlement, deliveries []unsettled) error {
	settlement.Held = s.deliveries.held[:0]
	for i := range deliveries {
		settlement.Held = append(settlement.Held, deliveries[i].held)
	}
	if cap(settlement.Held) <= scratchCapMax {
		s.deliveries.held = settlement.Held
	}
	s.channel.CountSettled(settlement.Verdict, len(deliveries))
	return s.conn.broker.Settle(s.conn.Context(), settlement)
}

// answerRevoked settles the IDs of an unsettled disposition that are not in taken. The client waits for an answer,
// and may have sent its outcome before it learned that they were released.
func (s *session) answerRevoked(d *wire.Disposition, taken []unsettled) {
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	next, last := s.deliveries.widenRange(d.First, d.Last)
	answerUpTo := func(end uint64) {
		if end = min(end, s.deliveries.newestRevokedID); next <= end && end > 0 {
			s.queueReleasedLocked(next, end)
		}
	}
	for _, u := range taken {
		answerUpTo(u.id - 1)
		next = u.id + 1
	}
	answerUpTo(last)
}

// releaseRevokedLocked tells the client that a delivery has timed out, and is back in its queue. The delivery
// stays unsettled, so that the client's settlement shows that it responds.
func (s *session) releaseRevokedLocked(id uint64) {
	s.deliveries.newestRevokedID = max(s.deliveries.newestRevokedID, id)
	d := wire.Disposition{Role: wire.Sender, First: uint32(id), Last: uint32(id), State: wire.State{Kind: wire.Released}}
	s.queueLocked(&item{kind: itemFrame, encoded: encodeFrame(s.number, &d)})
}

// settleRevoked reports the deliveries that a disposition covers, and that have timed out. They stay released whatever
// the outcome is, because RabbitMQ's clients accept such a delivery to unblock their link, without having processed it.
func (s *session) settleRevoked(d *wire.Disposition) {
	s.conn.out.Lock()
	first, last := s.deliveries.widenRange(d.First, d.Last)
	late := s.deliveries.unsettled.TakeRevoked(first, last, nil)
	s.conn.out.Unlock()
	frontend.SettleLate(s.conn.Context(), s.conn.broker, mq.Requeue, late)
}

func (s *session) queueReleasedLocked(first, last uint64) {
	s.queueDispositionLocked(wire.Sender, uint32(first), uint32(last), &wire.State{Kind: wire.Released})
}

// settlementAnswer settles deliveries towards the client once the broker has committed their outcome.
type settlementAnswer struct {
	session     *session
	first, last uint64
	outcome     wire.State
}

// Confirm implements mq.Confirmer. A settlement that failed is answered as released, because its messages may be
// delivered again.
func (a *settlementAnswer) Confirm(_ uint64, o mq.Outcome) {
	s := a.session
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	if o.Nacked() {
		s.queueReleasedLocked(a.first, a.last)
		return
	}
	s.queueDispositionLocked(wire.Sender, uint32(a.first), uint32(a.last), &a.outcome)
}
