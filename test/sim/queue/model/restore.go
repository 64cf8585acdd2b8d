package model

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkRestored checks that the message of a restored stay was present after the restore, as that stay or as its
// original.
func (mc *messageChecker) checkRestored(s *stay) {
	if !mc.mustRestore(s) || mc.hasExplainedEnd(s) {
		return
	}

	// The restore skips a message that is still in its queue. What removes that original would also explain the end
	// of a copy, unless it began before the restore.
	original, restoredAt := s.parent, s.cause.From
	if !mc.mayBeLeaving(original, restoredAt) && !mc.mayBeRetriedAfter(original, restoredAt) {
		mc.addViolation(Backup, "%v is missing after the restore at %v", s.location, s.cause.From)
	}
}

// mustRestore reports whether a restore must provide the message. It is not required to if the same backup was
// restored earlier, because the queue remembers that restore.
func (mc *messageChecker) mustRestore(s *stay) bool {
	restoredBefore := slices.ContainsFunc(mc.requestsDuring(span{To: s.cause.To}, ops.Restore), func(r *history.Request) bool {
		return r != s.cause && r.Source == s.cause.Source
	})
	return s.cause.Outcome == history.Done && s.exchangeType != historyExchange && !restoredBefore &&
		!slices.ContainsFunc(mc.stays[s.location], func(other *stay) bool { return other.cause == s.cause && other.origin != s.origin })
}

// mayBeLeaving reports whether a message may still be in its queue at t, although the event that removes it is
// earlier.
func (mc *messageChecker) mayBeLeaving(s *stay, t timestamp) bool {
	if mc.widestWindow(s).present.To < t {
		return false
	}
	for _, d := range mc.deliveries[s.location] {
		switch {
		case d.At > t:
		case d.Settlement == ops.Ack && !d.tookEffectBefore(nil, t):
			return true
		case d.Settlement == ops.Ack && mc.hasOnlyOriginal(s.location, t-1):
			return false
		case d.Settlement == ops.Reject && !d.tookEffectBefore(nil, t-handoverTime-mc.partsTimeUntil(t)):
			return true
		}
	}
	return slices.ContainsFunc(mc.exitsOf[s], func(e exit) bool { return !e.keepsOriginal && mc.mayBeUnfinished(e, t) })
}

// mayBeRetriedAfter reports whether the retry of a group of dead letters may have moved a message after t. Such a
// move takes only the messages that were counted before it began, and so no copy that is restored meanwhile.
func (mc *messageChecker) mayBeRetriedAfter(s *stay, t timestamp) bool {
	isLateRetry := func(next *stay) bool {
		r := next.cause
		return r != nil && r.Group && mc.requestSpan(r).To >= t && mc.hasExplainedEnd(next)
	}
	return slices.ContainsFunc(mc.exitsOf[s], func(e exit) bool { return slices.ContainsFunc(e.possible, isLateRetry) })
}

// mayBeUnfinished reports whether a message that has taken an exit before t may still wait for a destination.
func (mc *messageChecker) mayBeUnfinished(e exit, t timestamp) bool {
	return e.mayWait || slices.ContainsFunc(e.possible, func(next *stay) bool {
		return next.arrival.From <= t && !mc.faults.undisturbed(span{From: t - handoverTime, To: t})
	})
}

// checkRestoredCopies checks that no restore has added a copy of a message that stayed in its queue.
func (m *model) checkRestoredCopies() {
	for p, deliveries := range m.deliveries {
		if m.copies[p] < 2 || m.skippedMessages[p.message] || !m.outlastsRestores(m.stays[p][0]) {
			continue
		}
		if firstDeliveries, removals := countDeliveries(deliveries); max(firstDeliveries, removals) > 1 {
			m.addViolation(Backup, "%v was restored, although it was still in its queue", p)
		}
	}
}

// outlastsRestores reports whether only restores can have added a copy of a published message to its location, and
// the message was there until the last of them had ended.
func (m *model) outlastsRestores(original *stay) bool {
	var end timestamp
	for _, s := range m.stays[original.location][1:] {
		if !s.restored {
			return false
		}
		end = max(end, s.arrival.To)
	}
	mayRemove := func(d *delivery) bool {
		if d.Request.NoAck {
			return d.earliestDispatch <= end
		}
		return d.SettledAt <= end && (d.Settlement == ops.Ack || d.Settlement == ops.Reject)
	}
	return original.parent == nil && !slices.ContainsFunc(m.deliveries[original.location], mayRemove) && !m.mayLeaveBy(original, end)
}
