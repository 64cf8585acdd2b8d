package model

import (
	"maps"
	"math"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// messageChecker checks the stays of one message against its deliveries. A stay is a period that the message
// may have spent in one queue or exchange.
type messageChecker struct {
	*model
	exitsOf        map[*stay][]exit
	reached        map[location]span // where, and when, the message may be
	accountedCache map[*stay]bool
}

// checkMessage checks that a message is not lost, and that each of its copies leaves its queue in only one
// way.
func (m *model) checkMessage(message *history.Message) {
	f := messageChecker{model: m, exitsOf: map[*stay][]exit{}, reached: map[location]span{}, accountedCache: map[*stay]bool{}}
	first := m.initialStays(message)
	f.explore(first)
	if message.Returned && len(first.must) > 0 {
		m.addViolation(Conservation, "%v was returned as unroutable", first.must[0][0].location)
	} else if missing := f.findMissing(first); missing != nil {
		m.addViolation(Conservation, "%v is missing: it was confirmed at %v, and no reason removed it", missing.location, message.To)
	}
	for p, deliveries := range m.deliveries {
		if p.message != message.ID {
			continue
		}
		when, ok := f.reached[p]
		if !ok {
			m.addViolation(Origin, "%v was delivered, but no permitted way leads there", p)
			continue
		}
		for _, d := range deliveries {
			if !when.Overlaps(span{From: d.earliest, To: d.At}) {
				m.addViolation(Origin, "%v was delivered at %v, but can be there only from %v to %v", p, d.At, when.From, when.To)
			}
		}
	}
}

func (f *messageChecker) explore(from fork) {
	chosen := map[string]*stay{}
	for _, s := range from.may {
		present := f.widestWindow(s).present
		if old, ok := f.reached[s.location]; ok {
			present = span{From: min(old.From, present.From), To: max(old.To, present.To)}
		}
		f.reached[s.location] = present
		otherWay := func(other *stay) bool { return other.chosenBy != s.chosenBy }
		if s.chosenBy != "" && f.isProven(s) && !slices.ContainsFunc(f.stays[s.location], otherWay) {
			if other := chosen[s.chosenBy]; other != nil {
				f.addViolation(Uniqueness, "%s chooses one queue, but there are %v and %v", s.chosenBy, other.location, s.location)
			}
			chosen[s.chosenBy] = s
		}
		f.exitsOf[s] = f.exits(s, f.narrowestWindow(s))
		taken := map[string]bool{}
		for _, e := range f.exitsOf[s] {
			f.explore(e.fork)
			if !e.copies && slices.ContainsFunc(e.may, f.isProven) {
				taken[e.reason] = true
			}
		}
		if len(taken) > 1 && f.hasSingleCopy(s.location) {
			f.addViolation(Uniqueness, "%v left in several ways: %q", s.location, slices.Sorted(maps.Keys(taken)))
		}
		if s.restored && f.mustRestore(s) && !f.isAccountedFor(s) {
			f.addViolation(Backup, "%v is missing after the restore at %v", s.location, s.cause.From)
		}
	}
}

// isProven reports whether a delivery shows that the stay occurred.
func (f *messageChecker) isProven(s *stay) bool {
	return f.hasSingleCopy(s.location) && len(f.deliveries[s.location]) > 0
}

// mustRestore reports whether a restore must create the stay. It is not required to if the same backup was
// restored earlier, because the queue remembers that restore.
func (f *messageChecker) mustRestore(s *stay) bool {
	earlier := slices.ContainsFunc(f.requests(span{To: s.cause.To}, ops.Restore), func(r *history.Request) bool {
		return r != s.cause && r.Source == s.cause.Source
	})
	return s.cause.Outcome == history.Done && s.exchangeType != historyExchange && !earlier &&
		!slices.ContainsFunc(f.stays[s.location], func(other *stay) bool { return other.cause == s.cause && other.origin != s.origin })
}

// findMissing returns a stay that must have occurred but whose end the history does not explain, or nil.
func (f *messageChecker) findMissing(from fork) *stay {
	for _, some := range from.must {
		if !slices.ContainsFunc(some, f.isAccountedFor) {
			return some[0]
		}
	}
	return nil
}

// isAccountedFor reports whether the history shows or permits an end of the stay.
func (f *messageChecker) isAccountedFor(s *stay) bool {
	if known, ok := f.accountedCache[s]; ok {
		return known
	}
	ok := f.Undrained[s.name] || f.acknowledged(s) || f.mayBeRefused(s) || f.mayBeRemoved(s) || f.mayStillBeDelayed(s) ||
		slices.ContainsFunc(f.exitsOf[s], func(e exit) bool {
			return !e.copies && f.findMissing(e.fork) == nil && (!e.needsTarget || slices.ContainsFunc(e.may, f.isAccountedFor))
		})
	f.accountedCache[s] = ok
	return ok
}

func (f *messageChecker) acknowledged(s *stay) bool {
	return slices.ContainsFunc(f.deliveries[s.location], func(d *delivery) bool {
		return d.Settlement == ops.Ack && d.At > s.enter.From
	})
}

// mayStillBeDelayed reports whether a delay may outlast the run, because it was started while a clock was
// ahead.
func (f *messageChecker) mayStillBeDelayed(s *stay) bool {
	delayed := s.exchangeType == delayedExchange || f.mayHave(s.name, since(s.enter.From), hasArgument("x-delayed-retry-min"))
	return delayed && slices.ContainsFunc(f.Faults, func(x history.Fault) bool { return x.ClockShift != 0 && x.To >= s.firstArrival() })
}

// mayBeRefused reports whether the queue may not have accepted the message.
func (f *messageChecker) mayBeRefused(s *stay) bool {
	if f.isProven(s) {
		return false
	}
	// A message that never fits into the queue waits forever, and a dead letter is dropped when too many dead
	// letters are waiting.
	full := s.parent != nil && slices.ContainsFunc(f.settingsOf(s, s.enter), func(x setting) bool {
		waiting := len(f.inQueue[s.name])
		return x.rejectsPublishes() && (x.exceededBy(1, s.message.Bytes+f.broker.HeaderBytes) || s.droppable && (waiting > f.broker.DeadLettersKept || f.truncated))
	})
	return full || s.parent != nil && f.mayStayFull(s.name) || f.mayBeDeduplicated(s)
}

// mayStayFull reports whether a queue may refuse messages forever, because it is filled with dead letters
// that have no destination, or whose destination is a full queue such as itself.
func (m *model) mayStayFull(queue string) bool {
	refuses := func(name string) bool { return m.mayHave(name, always(), setting.rejectsPublishes) }
	if !refuses(queue) {
		return false
	}
	blocked, routed := 0, map[location]bool{}
	for name, stays := range m.inQueue {
		for _, s := range stays {
			if s.parent == nil || s.parent.name != queue {
				continue
			}
			routed[s.parent.location] = true
			if refuses(name) {
				blocked++
			}
		}
	}
	if m.mayHave(queue, always(), setting.keepsDeadLetters) {
		blocked += len(slices.DeleteFunc(slices.Clone(m.inQueue[queue]), func(s *stay) bool { return routed[s.location] }))
	}
	return blocked > m.broker.DeadLettersFree
}

// mayBeDeduplicated reports whether deduplication may have filtered the message.
func (f *messageChecker) mayBeDeduplicated(s *stay) bool {
	key := s.message.DedupKey
	if key == "" {
		return false
	}
	if s.filtered && (s.parent != nil && s.parent.exchangeType == "" || slices.ContainsFunc(f.Messages, func(other *history.Message) bool {
		return other != s.message && other.DedupKey == key && other.From <= s.enter.To && f.mayHaveAccepted(s.name, other)
	})) {
		return true
	}
	if s.filtered && slices.ContainsFunc(f.inQueue[s.name], func(other *stay) bool {
		overtook := other.parent != nil && other.enter.From <= s.enter.To && f.isProven(other)
		return other.message == s.message && other.filtered && (other.enter.From < s.enter.From || overtook)
	}) {
		return true // the message passes a filter twice, after a delay or as a dead letter, and the queue accepts the first copy
	}
	if !f.mayHave(s.name, s.enter, hasArgument(dedupExchange)) {
		return false
	}
	return f.truncated || slices.ContainsFunc(f.inQueue[s.name], func(other *stay) bool {
		same := other.message == s.message && (other.origin == s.origin || s.movedFrom(other))
		return other.message.DedupKey == key && !same && other.enter.From <= s.enter.To && !f.leftBefore(other, s) && f.mayHaveEntered(other)
	})
}

// mayHaveAccepted reports whether a queue may have accepted a message, and so may remember its key.
func (f *messageChecker) mayHaveAccepted(queue string, message *history.Message) bool {
	return f.truncated || f.unchecked[message.ID] || slices.ContainsFunc(f.inQueue[queue], func(s *stay) bool {
		return s.message == message && f.mayHaveEntered(s)
	})
}

// mayHaveEntered reports whether the queue may have accepted the message. It returns false for a published
// message that was never delivered and that the queue cannot have removed in another way. A confirm proves
// nothing, because a message dropped as a duplicate is also confirmed.
func (f *messageChecker) mayHaveEntered(s *stay) bool {
	if s.parent != nil || s.exchangeType != "" || f.truncated || f.unchecked[s.message.ID] || f.Undrained[s.name] || len(f.deliveries[s.location]) > 0 {
		return true
	}
	dropsHead := f.mayHave(s.name, since(s.enter.From), func(x setting) bool { return !x.rejectsPublishes() && x.exceededBy(math.MaxInt, math.MaxInt) })
	leaves := slices.ContainsFunc(f.exits(s, f.narrowestWindow(s)), func(e exit) bool { return e.reason != maxLength || dropsHead })
	return leaves || f.mayBeRemoved(s) || f.mayStillBeDelayed(s)
}

// movedFrom reports whether the message was moved out of another stay before it reached s.
func (s *stay) movedFrom(other *stay) bool {
	for ; s.parent != nil; s = s.parent {
		if s.cause != nil && (s.cause.Copy || s.cause.Op != ops.MoveMessages) {
			return false
		}
		if s.parent.origin == other.origin {
			return true
		}
	}
	return false
}

// leftBefore reports whether one message has certainly left its queue before another arrives.
func (f *messageChecker) leftBefore(gone, s *stay) bool {
	var publisher *history.Connection
	if s.parent == nil && !s.message.Channel.Transactional {
		publisher = s.message.Channel.Connection
	}
	return f.hasSingleCopy(gone.location) && slices.ContainsFunc(f.deliveries[gone.location], func(d *delivery) bool {
		return d.removes() && !d.Request.NoAck && d.tookEffectBefore(publisher, s.enter.From)
	})
}

// mayBeRemoved reports whether the message may have been removed without any client observing it.
func (f *messageChecker) mayBeRemoved(s *stay) bool {
	w := f.narrowestWindow(s)
	if missed := f.missedAt(s); missed != never {
		w.present.To, w.ready.To = min(w.present.To, missed), min(w.ready.To, missed)
	}
	for _, r := range f.requests(w.ready, ops.Purge, ops.ForcePurge, ops.MoveMessages, ops.CancelDelayed) {
		if (r.Queue == s.name || r.Exchange == s.name) && (r.Op != ops.MoveMessages || r.Discard) {
			return true
		}
	}
	return f.mayBeLostInFlight(s, w.ready) || slices.ContainsFunc(f.registerOf(s).deletions(), func(deletion write) bool {
		return deletion.Overlaps(w.present) && !f.survives(s, deletion)
	})
}

// missedAt returns the time of the first basic.get that found the queue empty, although the message cannot
// have left the queue or been held by a client. The message was already lost at that time, so a later removal
// does not explain the loss.
func (f *messageChecker) missedAt(s *stay) timestamp {
	if s.parent != nil || s.exchangeType != "" || !f.hasSingleCopy(s.location) || len(f.deliveries[s.location]) > 0 || len(f.exitsOf[s]) > 0 {
		return never
	}
	for _, r := range f.Requests {
		if r.Queue == s.name && r.Empty && r.From > s.enter.To && !f.mayBeHeldUnseen(s.name, span{From: s.enter.From, To: r.To}) {
			return r.To
		}
	}
	return never
}

// survives reports whether a deletion of the queue cannot have removed the message. That is the case if the
// message had been rejected earlier, or if it was ready and the deletion had the if-empty flag.
func (f *messageChecker) survives(s *stay, deletion write) bool {
	if !f.hasSingleCopy(s.location) {
		return false
	}
	deliveries := f.deliveries[s.location]
	if slices.ContainsFunc(deliveries, func(d *delivery) bool { return d.removes() && d.tookEffectBefore(deletion.connection, deletion.From) }) {
		return true
	}
	return deletion.ifEmpty && len(deliveries) == 0 && s.enter.To < deletion.From && f.faults.undisturbed(deletion.span) &&
		s.expires > deletion.To && !f.mayBeHeldUnseen(s.name, span{From: s.enter.From, To: deletion.To})
}

// mayBeLostInFlight reports whether a no-ack delivery may have been lost with a connection, a node or a link.
func (f *messageChecker) mayBeLostInFlight(s *stay, ready span) bool {
	for _, c := range f.consumers[s.name] {
		exposed := f.possibleSubscriptionSpan(c).Intersect(ready)
		broken := c.Ending == history.Crashed || c.Ending == history.Lost
		if c.Start.NoAck && !exposed.Empty() && (broken || !f.faults.noBreakdown(exposed)) {
			return true
		}
	}
	return slices.ContainsFunc(f.requests(ready, ops.Get), func(r *history.Request) bool {
		return r.Queue == s.name && r.NoAck && (r.Outcome == history.Unknown || !f.faults.noBreakdown(r.Span))
	})
}

// mayBeHeldUnseen reports whether the queue may have dispatched a message during a span that its
// client never received, or received late.
func (m *model) mayBeHeldUnseen(queue string, during span) bool {
	return slices.ContainsFunc(m.consumers[queue], func(c *history.Consumer) bool { return m.possibleSubscriptionSpan(c).Overlaps(during) }) ||
		slices.ContainsFunc(m.requests(during, ops.Get), func(r *history.Request) bool {
			return r.Queue == queue && (r.Outcome == history.Unknown || !m.faults.undisturbed(r.Span))
		})
}
