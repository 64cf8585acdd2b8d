package model

import (
	"math"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkAdmissions checks that a queue that refuses publishes never accepts more than its limit. No fault or move
// excuses a declared limit. periods are those of messages that no consumer could take when they arrived.
func (m *model) checkAdmissions(queue string, periods []readyPeriod) {
	for _, w := range periods {
		var ready queueLength
		during := w.arrival
		for _, other := range periods {
			if other.arrival.To <= w.arrival.To && other.next.Request.From > w.arrival.To {
				ready = queueLength{ready.messages + 1, ready.bytes + other.message.Bytes}
				during.From = min(during.From, other.arrival.From)
			}
		}
		permits := func(x setting) bool {
			if !m.faults.undisturbed(during) { // a leader without a majority enforces no policy
				x.Table = x.declaration.Args
			}
			return !x.rejectsPublishes() || !x.exceededBy(ready.messages, ready.bytes)
		}
		if ready.messages > 1 && !m.broker.ReordersRequests && m.isSameQueue(queue, during) && !m.mayHaveSetting(queue, during, permits) {
			m.addViolation(Obligation, "%s had accepted %d messages of %d bytes by %v, more than its limit", queue, ready.messages, ready.bytes, during.To)
			return
		}
	}
}

// isNacked reports whether a message for a single queue got a basic.nack.
func isNacked(x *history.Message) bool {
	nacked := x.Outcome == history.Unknown && !x.Channel.Transactional && x.Channel.AMQP10 == "" && x.Channel.Ending == history.Open
	return nacked && x.Exchange+x.CC+x.BCC == ""
}

// checkRefusals checks that a queue refuses a message only if it may be full.
func (m *model) checkRefusals(queue string) {
	if !m.mayHaveSetting(queue, allTime(), setting.rejectsPublishes) {
		return
	}
	for _, s := range m.staysByQueue[queue] {
		x := s.message
		if s.parent != nil || !isNacked(x) || m.lacksStays() || m.mayHoldDeadLetters[queue] ||
			!m.faults.undisturbed(span{From: -never, To: x.To}) || !m.isSameQueue(queue, x.Span) {
			continue
		}
		var length queueLength
		for _, other := range m.staysByQueue[queue] {
			if other.arrival.From <= x.To && other.latestExit >= x.From {
				length = queueLength{length.messages + 1, length.bytes + other.message.Bytes + m.broker.HeaderBytes}
			}
		}
		if !m.mayHaveSetting(queue, x.Span, func(x setting) bool { return x.rejectsPublishes() && x.exceededBy(length.messages, length.bytes) }) {
			m.addViolation(Obligation, "%v was refused at %v, although the queue was not full", s.location, x.To)
		}
	}
}

// mayBeTooLarge reports whether a message may exceed the byte limit of some queue.
func (m *model) mayBeTooLarge(message *history.Message) bool {
	for queue := range m.settings {
		if m.mayHaveSetting(queue, allTime(), func(x setting) bool { return x.rejectsPublishes() && x.exceededBy(0, message.Bytes) }) {
			return true
		}
	}
	return false
}

// mayDropIfOverdue reports whether a message may be dropped after it has waited too long for a full queue.
func (mc *messageChecker) mayDropIfOverdue(s *stay) bool {
	isAmongMany := len(mc.staysByQueue[s.name]) > mc.broker.WaitingDeadLettersMax || mc.truncated
	return s.droppable && isAmongMany && !mc.gaveWayToPublisher(s)
}

// earliestOverdue returns the time before which a dead letter is not dropped.
func (m *model) earliestOverdue(s *stay) timestamp {
	begins := s.arrival.From
	if reject := m.causingReject(s); reject != nil {
		begins = max(begins, reject.SettledAt)
	}
	return begins + m.broker.DeadLetterWait
}

// gaveWayToPublisher reports whether a queue has accepted a publish when a dead letter had either arrived, or was
// waiting and not yet overdue. That dead letter must arrive: the publish could have been refused instead.
func (m *model) gaveWayToPublisher(s *stay) bool {
	waits := span{From: m.routedBy(s), To: m.earliestOverdue(s)}
	if m.broker.BlocksDeadLetters || waits.Empty() || len(m.settings[s.name]) > 1 {
		return false
	}

	// The line is not replicated, so it can forget the publish together with its leader or group.
	afterwards := since(waits.From)
	movesDestination := func(r *history.Request) bool { return r.Queue == s.name }
	if !m.faults.keepsLeaders(afterwards) || slices.ContainsFunc(m.movesDuring(afterwards), movesDestination) {
		return false
	}

	return slices.ContainsFunc(m.staysByQueue[s.name], func(x *stay) bool {
		isAccepted := m.mayBeNacked(x) && m.isConfirmed(x) && x.required
		return isAccepted && waits.From < x.arrival.From && x.arrival.To < waits.To && m.isSameQueue(s.name, span{From: s.arrival.From, To: x.arrival.To})
	})
}

// mayHaveOverdueLetters reports whether dead letters may have become overdue for a queue by t. Its publishers then have
// no share.
func (m *model) mayHaveOverdueLetters(queue string, t timestamp) bool {
	old := 0
	for _, s := range m.staysByQueue[queue] {
		if s.droppable && m.earliestOverdue(s) <= t {
			old++
		}
	}
	return old > m.broker.WaitingDeadLettersMax
}

// A full queue keeps places for refused publishers. If those places alone hold up the waiting messages, it does so for
// a time between these two.
const keptPlacesMin, keptPlacesMax = time.Second, 1500 * time.Millisecond

// checkLines checks that the messages that wait for a full queue share its free places with its publishers.
func (m *model) checkLines() {
	for _, queue := range sortedKeys(m.staysByQueue) {
		limit := 0
		if m.mayHaveSetting(queue, allTime(), func(x setting) bool {
			length, _ := x.Int("x-max-length")
			limit = max(limit, length)
			return length == 0 || x.Table["x-overflow"] != "reject-publish" || x.hasPriorities() || x.Table["x-group-header"] != nil
		}) {
			continue
		}
		for _, s := range m.staysByQueue[queue] {
			if m.hasSingleCopy(s.location) && len(m.deliveries[s.location]) > 0 {
				m.checkWaiting(readyPeriod{s, nil, m.deliveries[s.location][0]}, limit)
			}
		}
		m.checkPublishersShare(queue, limit)
	}
}

// checkWaiting checks that a waiting message does not starve, and that the queue does not stay empty meanwhile.
func (m *model) checkWaiting(w readyPeriod, limit int) {
	waits := span{From: m.routedBy(w.stay), To: w.next.earliestDispatch}
	if waits.Empty() || !w.isFirstDispatch() || !m.faults.keepsLeaders(waits) || !m.isSameQueue(w.name, span{From: w.arrival.From, To: waits.To}) ||
		m.mayBeMoving(w, allTime()) || m.mayHaveUnobservedDelivery(w.name, span{From: w.arrival.From, To: waits.To - 1}) {
		return
	}
	m.checkOvertakers(w, waits, limit)
	emptyMax := enforcementTime
	if m.countRefusals(w.name, waits.To) > 0 {
		emptyMax += keptPlacesMax
	}
	freedAt := waits.From
	for _, r := range m.requestsDuring(waits, ops.Get, ops.Purge, ops.ForcePurge) {
		switch {
		case r.Queue != w.name:
		case !r.Empty:
			freedAt = r.To
		case r.From > m.faults.deadlineAfter(freedAt, emptyMax) && r.To < waits.To && !m.mayWithhold(r) && m.holdsOnlyReady(w.name):
			m.addViolation(Progress, "%v still waited at %v, although the queue was empty", w.location, r.From)
		}
	}
}

// mayBeNacked reports whether the stay is that of a publish, which a full queue refuses instead of letting it wait.
func (m *model) mayBeNacked(s *stay) bool {
	return s.parent == nil && m.transactionOf[s.message] == nil
}

// countRefusals bounds the publishes that a queue has refused by t.
func (m *model) countRefusals(queue string, t timestamp) (n int) {
	for _, s := range m.staysByQueue[queue] {
		if m.mayBeNacked(s) && s.message.Outcome != history.Done && s.arrival.From < t {
			n++
		}
	}
	return n
}

// checkOvertakers bounds the later publishes that overtake a waiting message. Those that find a place beside it may
// do so, which are fewer than the queue's limit. After a refusal, publishers also have the places that were kept
// already, and earn one for each waiting message that enters.
func (m *model) checkOvertakers(w readyPeriod, waits span, limit int) {
	overtakers, earned := 0, 0
	for _, s := range m.staysByQueue[w.name] {
		deliveredAt := m.firstDeliveryTime(s)
		mayEnterMeanwhile := !m.hasSingleCopy(s.location) || deliveredAt == never || waits.From < deliveredAt && deliveredAt < waits.To
		switch {
		case !m.mayBeNacked(s) && mayEnterMeanwhile:
			earned++
		case m.mayBeNacked(s) && m.hasSingleCopy(s.location) && s.arrival.From > waits.From && deliveredAt < waits.To:
			overtakers++
		}
	}
	permitted := limit - 1
	if m.countRefusals(w.name, waits.To) > 0 {
		permitted += max(1, limit/2) + earned
	}
	if overtakers > permitted {
		m.addViolation(Order, "%v waited from %v, and was overtaken by %d later publishes", w.location, waits.From, overtakers)
	}
}

// checkPublishersShare checks that a queue does not give all its free places to waiting messages, while it refuses a
// publisher that keeps trying and no dead letter is overdue. As many places as its limit may have been offered to them
// before the first refusal.
func (m *model) checkPublishersShare(queue string, limit int) {
	hasOtherLimit := func(x setting) bool { return x.exceededBy(limit, math.MaxInt) }
	if m.broker.BlocksDeadLetters || m.lacksStays() || !m.holdsOnlyReady(queue) || m.mayHaveSetting(queue, allTime(), hasOtherLimit) {
		return
	}
	var refusals []*history.Message // without an accepted publish or a long pause between them
	for _, s := range m.staysByQueue[queue] {
		if !m.mayBeNacked(s) {
			continue
		}
		x := s.message
		if !isNacked(x) || len(refusals) > 0 && x.To > refusals[len(refusals)-1].From+keptPlacesMin {
			refusals = nil
			continue
		}
		if m.mayHaveOverdueLetters(queue, x.To) {
			return
		}
		refusals = append(refusals, x)
		during := span{From: refusals[0].To, To: x.From}
		if !m.removesPromptly(span{From: during.From, To: x.To}) || !m.isSameQueue(queue, during) {
			refusals = nil
			continue
		}
		freed := m.countFreedPlaces(queue, during)
		if freed > limit+2 {
			m.addViolation(Progress, "%s refused all %d publishes from %v to %v, although %d places became free", queue, len(refusals), during.From, during.To, freed)
			return
		}
	}
}

// countFreedPlaces counts the messages that basic.get has taken from a queue during a span. It returns 0 if returned
// messages may have taken their places.
func (m *model) countFreedPlaces(queue string, during span) (n int) {
	if m.mayHaveUnobservedDelivery(queue, span{To: during.To}) {
		return 0
	}
	for _, s := range m.staysByQueue[queue] {
		for _, d := range m.deliveries[s.location] {
			if d.earliestRequeue < during.To {
				return 0
			}
			if m.hasSingleCopy(s.location) && during.From < d.earliestDispatch && d.At < during.To {
				n++
			}
		}
	}
	return n
}

// holdsOnlyReady reports whether only ready messages take a queue's places, and only clients free them.
func (m *model) holdsOnlyReady(queue string) bool {
	return !m.mayHoldDeadLetters[queue] && !m.mayHaveSetting(queue, allTime(), hasArgument("x-delayed-retry-min")) &&
		!slices.ContainsFunc(m.staysByQueue[queue], func(s *stay) bool { return s.earliestExpiry != never })
}
