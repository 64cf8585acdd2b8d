package model

import (
	"slices"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// A handover is a stay that the broker itself causes: that of a dead letter, of a delayed message, or of the output
// of an atomic transaction. Those from one source reach each destination in order, whatever fails. One destination
// never delays another.

// probeInterval is the longest time between the confirms that show a queue to be available during a fault.
const probeInterval = 300 * time.Millisecond

// isReleased reports whether the message comes from a delayed exchange.
func (s *stay) isReleased() bool {
	return s.parent != nil && s.cause == nil && s.parent.exchangeType == delayedExchange
}

// diedOf reports whether the message is a dead letter that has just left a queue for the given reason.
func (s *stay) diedOf(reason string) bool {
	return s.parent != nil && s.cause == nil && s.parent.exchangeType == "" && s.content.deaths[0].Reason == reason
}

// isRoutedOnce reports whether a handover is dropped if it has no destination.
func (s *stay) isRoutedOnce() bool { return s.droppable || s.isReleased() }

// isAlwaysRoutedOnce is isRoutedOnce for all the settings under which the message may have left its source.
func (m *model) isAlwaysRoutedOnce(s *stay) bool {
	return !slices.ContainsFunc(m.stays[s.location], func(other *stay) bool { return !other.isRoutedOnce() })
}

// isRoutedAtOnce reports whether a dead letter or a delayed message is routed when it leaves its source. An
// at-least-once dead letter without a destination is routed later, and has no order.
func (m *model) isRoutedAtOnce(s *stay) bool {
	if s.parent == nil || s.cause != nil || !m.hasSingleCopy(s.parent.location) {
		return false
	}
	return m.isAlwaysRoutedOnce(s) || s.required && len(m.stays[s.location]) == 1
}

// causingReject returns the delivery whose reject has caused the stay, if that stay occurs. It returns nil if there
// are several candidates, or if a commit or a consumer timeout may have postponed the reject.
func (m *model) causingReject(s *stay) (reject *delivery) {
	if !s.diedOf(reasonRejected) || m.mayHaveSetting(s.parent.name, allTime(), hasArgument("x-consumer-timeout")) {
		return nil
	}
	for _, d := range m.deliveries[s.parent.location] {
		if !isRejected(d) {
			continue
		}
		if reject != nil || d.channel.Transactional {
			return nil
		}
		reject = d
	}
	return reject
}

// leavesBefore reports whether two dead letters or delayed messages certainly leave the same source in this order.
func (m *model) leavesBefore(s, later *stay) bool {
	source := s.parent.name
	if source != later.parent.name {
		return false
	}
	a, b := m.causingReject(s), m.causingReject(later)
	if a != nil && b != nil {
		inOrder := a.channel == b.channel && a.SettledAt < b.SettledAt || a.settlementDeadline < b.SettledAt
		return inOrder && m.isSameQueue(source, span{From: min(a.earliestDispatch, b.earliestDispatch), To: max(a.At, b.At)})
	}
	if !m.isConfirmed(s.parent) || !m.isConfirmed(later.parent) || !m.entersBefore(s.parent, later.parent) {
		return false
	}
	if m.registerOf(s.parent).hasDeletionDuring(span{From: s.parent.arrival.From, To: later.parent.arrival.To}) {
		return false
	}
	if s.isReleased() {
		return s.message.DelayMs <= later.message.DelayMs && m.keepsDelays()
	}
	return s.diedOf(reasonExpired) && later.diedOf(reasonExpired) && m.keepsPosition(s.parent) && !m.mayExpireEarlier(later.parent, s.parent)
}

// mayExpireEarlier reports whether a message may get an earlier expiry than one that has entered its queue before it.
func (m *model) mayExpireEarlier(later, earlier *stay) bool {
	hasShorterTTL := later.content.ttl > 0 && (earlier.content.ttl <= 0 || later.content.ttl < earlier.content.ttl)
	return hasShorterTTL || len(m.settings[later.name]) > 1 || m.Clocks.Overall().Timestamp() != 0
}

// isConfirmed reports whether a publish has certainly caused the stay.
func (m *model) isConfirmed(s *stay) bool {
	return s.parent == nil && m.outcomeOf(s.message) == history.Done
}

// keepsDelays reports whether neither a clock nor an operator changes the end of a delay.
func (m *model) keepsDelays() bool {
	return m.Clocks.Overall().Timestamp() == 0 && len(m.requestsDuring(allTime(), ops.SendDelayed, ops.CancelDelayed)) == 0
}

// keepsPosition reports whether no later message can reach the head of the queue before this one has left.
func (m *model) keepsPosition(s *stay) bool {
	untilGone := span{From: s.arrival.From, To: m.faults.deadlineAfter(m.latestExpiry(s), enforcementTime)}
	hasOwnTTL := func(other *stay) bool { return other.content.ttl > 0 }
	if len(m.settings[s.name]) > 1 || slices.ContainsFunc(m.staysByQueue[s.name], hasOwnTTL) {
		untilGone.To = never // it may expire behind a message that lives longer
	}
	mayBeHeld := len(m.deliveries[s.location]) > 0 || m.mayHaveUnobservedDelivery(s.name, untilGone) || m.mayBeMoving(readyPeriod{stay: s}, allTime())
	return !mayBeHeld && !m.mayBeKeyed(s.name) && !m.mayHaveSetting(s.name, allTime(), setting.hasPriorities)
}

// commitsBefore reports whether two messages are the output of atomic transactions on one queue, which were
// certainly committed in this order.
func (m *model) commitsBefore(s, later *stay) bool {
	a, b := m.transactionOf[s.message], m.transactionOf[later.message]
	if a == nil || b == nil || a.removed[0].name != b.removed[0].name {
		return false
	}
	return m.routedBy(s) < b.Commit.From && m.isSameQueue(a.removed[0].name, span{From: a.Commit.From, To: b.Commit.From})
}

// routedBy returns the time by which a handover has its destinations, and has entered those that are not full. It
// returns never for other stays.
func (m *model) routedBy(s *stay) timestamp {
	begins := never
	switch reject, t := m.causingReject(s), m.transactionOf[s.message]; {
	case s.parent == nil && t != nil:
		begins = t.Commit.From
	case !m.isRoutedAtOnce(s):
	case reject != nil:
		begins = reject.settlementDeadline
	case s.isReleased() && s.parent.parent == nil:
		begins = m.latestEnd(s.parent.arrival, milliseconds(s.message.DelayMs))
	}
	return m.faults.deadlineAfter(begins, handoverTime+m.partsTimeUntil(begins))
}

// checkHandovers checks when the delivered handovers have entered their queues. checkOrder checks their order.
func (m *model) checkHandovers() {
	for _, queue := range sortedKeys(m.staysByQueue) {
		for _, s := range m.staysByQueue[queue] {
			isHandover := m.isRoutedAtOnce(s) || s.parent == nil && m.transactionOf[s.message] != nil
			if !isHandover || !m.hasSingleCopy(s.location) || len(m.deliveries[s.location]) == 0 {
				continue
			}
			w := readyPeriod{s, nil, m.deliveries[s.location][0]}
			m.checkRoutedOnce(w)
			m.checkNotHeldUp(w)
		}
	}
}

// checkRoutedOnce checks that a message does not enter a queue that was declared after the message was routed.
func (m *model) checkRoutedOnce(w readyPeriod) {
	if !m.isAlwaysRoutedOnce(w.stay) {
		return
	}
	routed := *w.stay
	routed.arrival.To = m.routedBy(w.stay)
	if !m.queues[w.name].mayExist(routed.arrival) || m.widestWindow(&routed).present.To < w.next.earliestDispatch {
		m.addViolation(Origin, "%v was routed by %v, and a newer queue delivered it at %v", w.location, routed.arrival.To, w.next.At)
	}
}

// checkNotHeldUp checks that a queue that refuses nothing gets a handover promptly, whatever the other queues do.
func (m *model) checkNotHeldUp(w readyPeriod) {
	mayBeFull := m.mayHaveSetting(w.name, allTime(), setting.rejectsPublishes)
	if m.broker.BlocksDeadLetters || mayBeFull || !w.isFirstDispatch() || m.mayBeKeyed(w.name) || m.mayBeHeldByPrefetch(w) {
		return
	}
	arrivedBy := m.routedBy(w.stay)
	for _, r := range m.Requests {
		if r.Queue != w.name || !r.Empty || r.To > w.next.earliestDispatch {
			continue
		}
		isLate := r.From > arrivedBy || m.hadFreePath(w.stay, r.Span)
		if isLate && !m.mayWithhold(r) && !m.mayBeRequeuedUnsent(w, r.To) && !m.mayBeMoving(w, r.Span) {
			m.addViolation(Progress, "%v had not arrived at %v, although its source and this queue were available", w.location, r.From)
			return
		}
	}
}

// hadFreePath reports whether a rejected message had the time to arrive before a request, despite the faults and
// moves. The clients' confirms must show that these affected neither its source nor this destination.
func (m *model) hadFreePath(s *stay, request span) bool {
	reject := m.causingReject(s)
	during := span{From: request.From - handoverTime, To: request.To}
	if reject == nil || reject.SettledAt > during.From-m.partsTimeUntil(during.To) {
		return false
	}
	if !m.faults.keepsLeadersConnected(during) || len(m.requestsDuring(span{To: during.To}, ops.Backup)) > 0 {
		return false
	}
	if m.faults.mayHaveUnreadyLeader(during) {
		return false
	}
	return m.confirmsThroughout(s.parent.name, reject.channel, during) && m.confirmsThroughout(s.name, nil, during)
}

// keepsLeadersConnected reports whether the faults of a span only stop whole nodes or queue groups. Any two leaders
// that still commit can then route messages to each other.
func (fs *faultSpans) keepsLeadersConnected(s span) bool {
	stopping := []fault.Kind{fault.LagGroup, fault.Kill, fault.PowerOff, fault.Restart, fault.Isolate, fault.Drain}
	return !slices.ContainsFunc(fs.faults, func(f history.Fault) bool {
		return fs.affectedSpan(f).Overlaps(s) && !slices.Contains(stopping, f.Kind)
	})
}

// mayHaveUnreadyLeader reports whether a leader may confirm some publishes in a span, and still hold up dead letters.
// After a failover, it admits nothing to a limited queue until the deliveries are claimed, and what the same node sends
// next waits behind that. On a node that is starting, it lacks the metadata for routing.
func (fs *faultSpans) mayHaveUnreadyLeader(s span) bool {
	const electionTime = 1500 * time.Millisecond

	return slices.ContainsFunc(fs.faults, func(f history.Fault) bool {
		stopsNode := slices.Contains([]fault.Kind{fault.Kill, fault.PowerOff, fault.Restart, fault.Isolate}, f.Kind)
		failover := span{From: f.From, To: f.From + electionTime + recoveryTime}
		start := span{From: f.From + f.Lasts, To: f.To}
		return stopsNode && (s.Overlaps(failover) || s.Overlaps(start))
	})
}

// confirmsThroughout reports whether a queue has confirmed a new publish in each probeInterval of a span. If ch is
// not nil, only its publishes count.
func (m *model) confirmsThroughout(queue string, ch *history.Channel, during span) bool {
	shownUntil := during.From
	for _, s := range m.staysByQueue[queue] {
		isProbe := m.isConfirmed(s) && s.required && (ch == nil || s.message.Channel == ch)
		if isProbe && s.arrival.To <= shownUntil+probeInterval {
			shownUntil = max(shownUntil, s.arrival.From)
		}
	}
	return shownUntil >= during.To
}
