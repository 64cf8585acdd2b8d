package model

import (
	"slices"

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

// checkRefusals checks that a queue refuses a message only if it may be full.
func (m *model) checkRefusals(queue string) {
	if !m.mayHaveSetting(queue, allTime(), setting.rejectsPublishes) {
		return
	}
	for _, s := range m.staysByQueue[queue] {
		x := s.message
		nacked := x.Outcome == history.Unknown && !x.Channel.Transactional && x.Channel.AMQP10 == "" && x.Channel.Ending == history.Open
		if s.parent != nil || !nacked || x.Exchange+x.CC+x.BCC != "" || m.lacksStays() || m.mayHoldDeadLetters[queue] ||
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

// mayBeTooLarge reports whether a message may exceed the byte limit of some queue. It then waits outside the line.
func (m *model) mayBeTooLarge(message *history.Message) bool {
	for queue := range m.settings {
		if m.mayHaveSetting(queue, allTime(), func(x setting) bool { return x.rejectsPublishes() && x.exceededBy(0, message.Bytes) }) {
			return true
		}
	}
	return false
}

// waitsFrom returns the time by which a dead letter, a delayed message or a message of an atomic transaction has
// arrived or waits in line. It returns never for other stays.
func (m *model) waitsFrom(s *stay) timestamp {
	begins := never
	switch reject, t := m.causingReject(s), m.transactionOf[s.message]; {
	case !s.required || s.cause != nil || m.mayBeTooLarge(s.message):
	case reject != nil:
		begins = reject.settlementDeadline
	case s.parent == nil && t != nil:
		begins = t.Commit.From
	case s.parent != nil && s.parent.exchangeType == delayedExchange && s.parent.parent == nil:
		begins = s.parent.arrival.To + milliseconds(s.message.DelayMs) + m.faults.clockError()
	}
	return m.faults.deadlineAfter(begins, handoverTime+m.partsTimeUntil(begins))
}

// checkLines checks that the messages that wait for a full queue get its free places.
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
	}
}

// checkWaiting bounds the later publishes that overtake a waiting message. Those that find a place beside it may
// do so, which are fewer than the queue's limit. It also checks that the queue does not stay empty meanwhile.
func (m *model) checkWaiting(w readyPeriod, limit int) {
	waits := span{From: m.waitsFrom(w.stay), To: w.next.earliestDispatch}
	if waits.Empty() || !w.isFirstDispatch() || !m.faults.keepsLeaders(waits) || !m.isSameQueue(w.name, span{From: w.arrival.From, To: waits.To}) ||
		m.mayBeMoving(w, allTime()) || m.mayHaveUnobservedDelivery(w.name, span{From: w.arrival.From, To: waits.To - 1}) {
		return
	}
	overtakers := 0
	for _, s := range m.staysByQueue[w.name] {
		if s.parent == nil && m.transactionOf[s.message] == nil && m.hasSingleCopy(s.location) && s.arrival.From > waits.From && m.firstDeliveryTime(s) < waits.To {
			overtakers++
		}
	}
	if overtakers >= limit {
		m.addViolation(Order, "%v waited from %v, and was overtaken by %d later publishes", w.location, waits.From, overtakers)
	}
	freedAt := waits.From
	for _, r := range m.requestsDuring(waits, ops.Get, ops.Purge, ops.ForcePurge) {
		switch {
		case r.Queue != w.name:
		case !r.Empty:
			freedAt = r.To
		case r.From > m.faults.deadlineAfter(freedAt, enforcementTime) && r.To < waits.To && !m.mayWithhold(r) && m.holdsOnlyReady(w.name):
			m.addViolation(Progress, "%v still waited at %v, although the queue was empty", w.location, r.From)
		}
	}
}

// holdsOnlyReady reports whether only ready messages take a queue's places, and only clients free them.
func (m *model) holdsOnlyReady(queue string) bool {
	return !m.mayHoldDeadLetters[queue] && !m.mayHaveSetting(queue, allTime(), hasArgument("x-delayed-retry-min")) &&
		!slices.ContainsFunc(m.staysByQueue[queue], func(s *stay) bool { return s.earliestExpiry != never })
}
