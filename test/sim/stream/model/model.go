package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"warren/test/sim/stream/ops"
)

// The properties that a history can violate.
const (
	Conservation = "conservation" // a confirmed message is missing
	Origin       = "origin"       // a message is corrupt, or should not be in the stream
	Uniqueness   = "uniqueness"   // a message has two offsets
	Order        = "order"
	Offsets      = "offsets" // an offset has two messages, or a reader starts early or goes back
	Skip         = "skip"    // a reader missed a message that no retention could have removed
	Numbers      = "numbers" // a stored offset or a publisher's sequence is wrong
	Active       = "active"  // two single active consumers were active at once
	Progress     = "progress"
)

// Violation is an observation that a correct broker cannot produce.
type Violation struct{ Property, Text string }

// recoveryTime is how long after a fault an operation may still fail because of it.
const recoveryTime = 2 * time.Second

type checker struct {
	*History
	violations []Violation
	// firstDataLoss is when the cluster first lost data, or Never.
	firstDataLoss time.Duration
}

func (c *checker) addViolation(property, format string, args ...any) {
	c.violations = append(c.violations, Violation{property, fmt.Sprintf(format, args...)})
}

// generation is the lifetime of the stream between two breaks, that is, deletions, restores or recoveries.
// Operations that overlap a break belong to no generation.
type generation struct {
	*checker
	Span
	createdBy *Break // nil for the first generation
	// log has the messages that any reader has seen, by offset, and offsets is its inverse.
	log     map[int]*Message
	offsets map[*Message]int
}

func (l *generation) contains(s Span) bool { return l.From < s.From && s.To < l.To }

// mayStartNonEmpty reports whether the generation may have begun with messages.
func (l *generation) mayStartNonEmpty() bool {
	return l.firstDataLoss <= l.From || l.createdBy != nil && l.createdBy.Backup != nil
}

// Check returns the violations of a history.
func Check(h *History) []Violation {
	c := &checker{History: h, firstDataLoss: Never}
	generations := c.splitGenerations()
	for i, r := range h.Readings {
		c.checkDeliveries(i, r)
	}
	for _, l := range generations {
		l.buildLog()
		l.checkOrder()
		l.checkConservation()
		l.checkReaders()
		l.checkOffsetAndSequenceQueries()
		l.checkRestore(generations)
	}
	c.checkActive()
	for _, m := range h.Messages {
		if h.Complete && m.Route == ops.Fanout && m.To != Never && !m.Queued && c.firstDataLoss == Never {
			c.addViolation(Conservation, "message %d was confirmed, and is not in the queue", m.ID)
		}
	}
	for _, f := range h.Failures {
		if !c.isDisturbed(f.Span) {
			c.addViolation(Progress, "without a fault, at %v: %s", f.To, f.Text)
		}
	}
	return c.violations
}

func (c *checker) splitGenerations() []*generation {
	generations := []*generation{{checker: c, Span: Span{-1, Never}}}
	for _, b := range slices.SortedFunc(slices.Values(c.Breaks), func(a, b *Break) int { return cmp.Compare(a.From, b.From) }) {
		if b.Recovery {
			c.firstDataLoss = min(c.firstDataLoss, b.From)
		}
		previous := generations[len(generations)-1]
		previous.To = b.From
		generations = append(generations, &generation{checker: c, Span: Span{max(previous.From, b.To), Never}, createdBy: b})
	}
	return generations
}

// isDisturbed reports whether a fault or a break may have affected a span.
func (c *checker) isDisturbed(s Span) bool {
	s.From -= recoveryTime
	return c.firstDataLoss <= s.To || slices.ContainsFunc(c.Faults, s.overlaps) ||
		slices.ContainsFunc(c.Breaks, func(b *Break) bool { return b.overlaps(s) })
}

// checkDeliveries checks the properties that hold for a reader in any generation.
func (c *checker) checkDeliveries(index int, r *Reading) {
	for i, d := range r.Deliveries {
		switch {
		case d.ID < 0:
			c.addViolation(Origin, "%s got a message at offset %d that was never published", r.describe(index), d.Offset)
		case c.Messages[d.ID].RolledBack:
			c.addViolation(Origin, "%s got message %d, which was rolled back", r.describe(index), d.ID)
		case i > 0 && d.Offset <= r.Deliveries[i-1].Offset:
			c.addViolation(Offsets, "%s got offset %d after %d", r.describe(index), d.Offset, r.Deliveries[i-1].Offset)
		}
	}
}

// buildLog builds the log from all readers, and checks that they agree.
func (l *generation) buildLog() {
	l.log, l.offsets = map[int]*Message{}, map[*Message]int{}
	for i, r := range l.Readings {
		for _, d := range r.Deliveries {
			if l.contains(r.Span) && d.ID >= 0 && l.log[d.Offset] != l.Messages[d.ID] {
				l.addToLog(r.describe(i), d.Offset, l.Messages[d.ID])
			}
		}
	}
}

func (l *generation) addToLog(reader string, offset int, m *Message) {
	other, isDuplicate := l.offsets[m]
	switch {
	case l.log[offset] != nil:
		l.addViolation(Offsets, "%s got message %d at offset %d, where another reader got %d", reader, m.ID, offset, l.log[offset].ID)
		return
	case isDuplicate && (m.Route != ops.DeadLetter || !l.mayStartNonEmpty()):
		l.addViolation(Uniqueness, "message %d has the offsets %d and %d", m.ID, other, offset)
	case l.createdBy != nil && m.storedBy() < l.createdBy.From && !m.Resent && !l.mayStartNonEmpty():
		l.addViolation(Origin, "%s got message %d, which was confirmed before the stream was deleted", reader, m.ID)
	}
	l.log[offset], l.offsets[m] = m, offset
}

// precedes reports whether a must have a lower offset than b, if both are in the generation.
func (l *generation) precedes(a, b *Message) bool {
	if a.From <= l.From || b.From <= l.From {
		return false
	}
	sequential := a.Publisher == b.Publisher && a.Route != ops.DeadLetter || a.Reference != "" && a.Reference == b.Reference
	return a.storedBy() < b.From || sequential && a.ID < b.ID
}

func (l *generation) checkOrder() {
	offsets := slices.Sorted(maps.Keys(l.log))
	for i, lower := range offsets {
		for _, higher := range offsets[i+1:] {
			if l.precedes(l.log[higher], l.log[lower]) {
				l.addViolation(Order, "message %d at offset %d has overtaken message %d at offset %d", l.log[lower].ID, lower, l.log[higher].ID, higher)
				return
			}
		}
	}
}

// checkConservation checks that each confirmed message that no reader received can be placed at an offset
// that no reader received. checkReaders separately checks whether the readers were allowed to miss that
// offset.
func (l *generation) checkConservation() {
	for _, m := range l.Messages {
		_, seen := l.offsets[m]
		mustBeRouted := m.Route == ops.Native || m.Route == ops.Direct || l.firstDataLoss > m.To
		if !seen && l.contains(m.Span) && mustBeRouted && !l.fitsUnseenOffset(m) {
			l.addViolation(Conservation, "message %d was confirmed at %v, and is not in the stream", m.ID, m.To)
		}
	}
}

func (l *generation) fitsUnseenOffset(m *Message) bool {
	from, below, end := 0, -1, 0
	for offset, other := range l.log {
		end = max(end, offset+1)
		if l.precedes(other, m) {
			from = max(from, offset+1)
		} else if l.precedes(m, other) && (below < 0 || offset < below) {
			below = offset
		}
	}
	if below < 0 {
		below = end
		if !l.Complete || l.To != Never {
			return true
		}
	}
	for offset := from; offset < below; offset++ {
		if l.log[offset] == nil {
			return true
		}
	}
	return false
}
