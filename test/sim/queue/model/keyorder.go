package model

import (
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// pageInTime is how long a queue may take to read the key of a message from disk, with almost no memory.
const pageInTime = 40 * time.Millisecond

// mayBeKeyed reports whether some declaration of a queue orders it by key.
func (m *model) mayBeKeyed(queue string) bool {
	return m.mayHaveSetting(queue, allTime(), hasArgument("x-group-header"))
}

// mayTakeTurns reports whether two messages of a queue may have different keys, so that either can be delivered first.
func (m *model) mayTakeTurns(a, b *stay) bool {
	return a.message.Groups != b.message.Groups && m.mayBeKeyed(a.name)
}

func (m *model) mustBeKeyed(queue string, during span) bool {
	return m.queues[queue].mustExist(during) && !m.mayHaveSetting(queue, during, func(x setting) bool { return x.Table["x-group-header"] == nil })
}

// checkKeys checks a queue with x-group-header. stays are the published messages that have a single copy in it.
func (m *model) checkKeys(stays []*stay) {
	for _, earlier := range stays {
		for _, later := range stays {
			if earlier.message.Groups != "" && earlier.message.Groups == later.message.Groups && m.entersBefore(earlier, later) {
				m.checkSuccession(earlier, later)
				m.checkKeyOfCommit(earlier, later)
			}
		}
		m.checkSingleWorker(earlier)
		m.checkKeyProgress(readyPeriod{earlier, nil, m.deliveries[earlier.location][0]})
	}
}

// checkSuccession checks that a message is not delivered while a client holds an earlier one with its key, and
// that the earlier one is never delivered after it. No fault excuses the latter, except a loss of data.
func (m *model) checkSuccession(earlier, later *stay) {
	deliveries, next := m.deliveries[earlier.location], m.deliveries[later.location][0]
	for _, d := range deliveries {
		if !m.mustBeKeyed(earlier.name, span{From: earlier.arrival.From, To: max(d.At, next.At)}) || m.faults.precedesDataLoss(earlier.arrival.From) {
			continue
		}
		// The settlement of another delivery of the same message may arrive late.
		mayBeRemoved := slices.ContainsFunc(deliveries, func(x *delivery) bool {
			return (x.Settlement == ops.Ack || x.Settlement == ops.Reject) && (x.SettledAt < next.At || x.Request.NoAck)
		})
		switch {
		case next.precedes(d):
			m.addViolation(Order, "%v was delivered at %v, after the later message %d with its key", earlier.location, d.At, next.Message)
			return
		case !mayBeRemoved && next.At < m.keyHeldUntil(d) && !m.mayHaveUnobservedRemoval(earlier, d):
			m.addViolation(Obligation, "%v was unacknowledged at %v, when message %d with its key was delivered", earlier.location, next.At, next.Message)
			return
		}
	}
}

// keyHeldUntil returns the time until which a delivery holds its key. Of all faults, only a long freeze shortens it.
func (m *model) keyHeldUntil(d *delivery) timestamp {
	if d.Request.NoAck {
		return min(d.SettledAt, d.earliestRequeue)
	}
	return min(d.SettledAt, d.channel.End.From, m.earliestTimeout(d), m.faults.frozenAtKeyLeaseEnd(d.channel.Node, d.At))
}

// checkSingleWorker checks that two clients never hold a message with a key at once.
func (m *model) checkSingleWorker(s *stay) {
	deliveries := m.deliveries[s.location]
	for i, second := range deliveries[1:] {
		first := deliveries[i]
		if s.message.Groups != "" && second.At < m.keyHeldUntil(first) && first.At < m.keyHeldUntil(second) && !second.Request.NoAck &&
			m.mustBeKeyed(s.name, span{From: s.arrival.From, To: second.At}) {
			m.addViolation(Obligation, "%v was delivered at %v, while the client that got it at %v held its key", s.location, second.At, first.At)
		}
	}
}

// checkKeyOfCommit checks that an atomic transaction holds a key for as long as its messages wait.
func (m *model) checkKeyOfCommit(earlier, later *stay) {
	deliveredAt := m.firstDeliveryTime(later)
	for _, t := range m.transactions {
		if t.Commit.Outcome == history.Done && slices.Contains(t.removed, earlier.location) && m.mustBeKeyed(earlier.name, t.Commit.Span) &&
			t.Commit.To > m.faults.deadlineAfter(deliveredAt, enforcementTime) {
			m.addViolation(Order, "%v was delivered at %v, while the commit of its key waited until %v", later.location, deliveredAt, t.Commit.To)
		}
	}
}

// mayHaveUnobservedRemoval reports whether a message may have been sent without ack before d, to a client that
// never saw it.
func (m *model) mayHaveUnobservedRemoval(s *stay, d *delivery) bool {
	return d.Redelivered && slices.ContainsFunc(m.requestsDuring(span{From: -never, To: d.At}, ops.Get, ops.Consume), func(r *history.Request) bool {
		return r.Queue == s.name && r.NoAck
	})
}

// unblockedAt returns the time from which neither its key nor a full look-ahead holds a message back.
func (m *model) unblockedAt(s *stay) timestamp {
	if !m.mayBeKeyed(s.name) {
		return -never
	}
	if m.lacksStays() || m.mayHoldDeadLetters[s.name] {
		return never
	}
	at := m.latestCommitEnd(func(t *atomicTransaction) bool { // a new leader does not know the keys of a commit
		return t.removed[0].name == s.name && t.Commit.From < m.firstDeliveryTime(s) && m.mayOutlastLeader(t)
	})
	var exits []timestamp // of the keyed messages that may be ahead
	for _, other := range m.staysByQueue[s.name] {
		if other == s || other.message.Groups == "" || other.arrival.From > s.arrival.To || m.entersBefore(s, other) && s.message.Outcome == history.Done {
			continue
		}
		releasedAt := max(other.latestExit, m.latestCommitEnd(func(t *atomicTransaction) bool { return slices.Contains(t.removed, other.location) }))
		exits = append(exits, releasedAt)
		if other.message.Groups == s.message.Groups {
			at = max(at, releasedAt)
		}
	}
	if slices.Sort(exits); len(exits) >= m.broker.LookAhead {
		at = max(at, exits[len(exits)-m.broker.LookAhead])
	}
	return at
}

func (m *model) mayOutlastLeader(t *atomicTransaction) bool {
	waits := span{From: t.Commit.From, To: t.latestEnd()}
	return !m.faults.undisturbed(waits) || slices.ContainsFunc(m.LeaderChanges, func(at timestamp) bool { return waits.From < at && at < waits.To })
}

// mayAwaitCommit reports whether all keys of a request's queue may wait for the commit of an earlier leader.
func (m *model) mayAwaitCommit(r *history.Request) bool {
	return m.mayBeKeyed(r.Queue) && r.From < m.latestCommitEnd(func(t *atomicTransaction) bool {
		return t.removed[0].name == r.Queue && t.Commit.From < r.To && m.mayOutlastLeader(t)
	})
}

// latestCommitEnd returns the time by which the selected atomic commits have released their keys.
func (m *model) latestCommitEnd(selects func(*atomicTransaction) bool) timestamp {
	at := -never
	for _, t := range m.transactions {
		if t.outcome != history.Refused && selects(t) {
			at = max(at, t.latestEnd())
		}
	}
	return at
}

func (m *model) firstDeliveryTime(s *stay) timestamp {
	if deliveries := m.deliveries[s.location]; len(deliveries) > 0 {
		return deliveries[0].At
	}
	return never
}

// firstIdleSpan returns the first span at or after t in which a message's queue delivers nothing for longer than
// it can take to reach the message.
func (m *model) firstIdleSpan(s *stay, t timestamp) span {
	length := enforcementTime
	for _, other := range m.staysByQueue[s.name] {
		if other.arrival.From <= s.arrival.To {
			length += pageInTime
		}
	}
	for _, d := range m.Deliveries {
		if d.Request.Queue == s.name && d.At > t && d.At <= t+length {
			t = d.At
		}
	}
	return span{From: t, To: t + length}
}

// checkKeyProgress checks that a message that is not held back reaches a consumer with unlimited credit,
// however long the messages of other keys wait.
func (m *model) checkKeyProgress(w readyPeriod) {
	if !w.isFirstDispatch() || m.mayBeMoving(w, allTime()) || m.mayBeHeldByPrefetch(w) || m.mayBeRequeuedUnsent(w, w.next.At) ||
		m.mayHaveSetting(w.name, allTime(), hasArgument(rateArgument)) || m.mayBePaused(w.name, allTime()) ||
		len(m.requestsDuring(allTime(), ops.StopReading)) > 0 {
		return
	}
	readyAt := max(w.arrival.To, m.unblockedAt(w.stay))
	for _, c := range m.consumers[w.name] {
		subscribed := m.certainSubscriptionSpan(c)
		during := m.firstIdleSpan(w.stay, max(readyAt, subscribed.From))
		if c.Prefetch == 0 && during.To < min(subscribed.To, w.next.At) && !m.mayHaveTimedOut(c, during.To) && m.removesPromptly(span{From: during.From, To: w.next.At}) &&
			m.mustBeKeyed(w.name, span{From: min(c.Start.From, w.arrival.From), To: w.next.At}) {
			m.addViolation(Progress, "%v waited from %v until %v, although its key was free and a consumer had credit", w.location, during.From, w.next.At)
			return
		}
	}
}
