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
	Requeue      = "requeue" // a redelivery is missing, or has no cause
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

func (g *generation) contains(s Span) bool { return g.From < s.From && s.To < g.To }

// mayStartNonEmpty reports whether the generation may have begun with messages.
func (g *generation) mayStartNonEmpty() bool {
	return g.firstDataLoss <= g.From || g.createdBy != nil && g.createdBy.Backup != nil
}

// Check returns the violations of a history.
func Check(h *History) []Violation {
	c := &checker{History: h, firstDataLoss: Never}
	generations := c.splitGenerations()
	for i, r := range h.Readings {
		c.checkDeliveries(i, r)
		c.checkRedeliveries(i, r)
	}
	for _, g := range generations {
		g.buildLog()
		g.checkOrder()
		g.checkConservation()
		g.checkReaders()
		g.checkOffsetAndSequenceQueries()
		g.checkRestore(generations)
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
	generations := []*generation{{checker: c, Span: Span{From: -1, To: Never}}}
	for _, b := range slices.SortedFunc(slices.Values(c.Breaks), func(a, b *Break) int { return cmp.Compare(a.From, b.From) }) {
		if b.Recovery {
			c.firstDataLoss = min(c.firstDataLoss, b.From)
		}
		previous := generations[len(generations)-1]
		previous.To = b.From
		generations = append(generations, &generation{checker: c, Span: Span{From: max(previous.From, b.To), To: Never}, createdBy: b})
	}
	return generations
}

// isDisturbed reports whether a fault, a break or an absence may have affected a span.
func (c *checker) isDisturbed(s Span) bool {
	s.From -= recoveryTime
	return c.firstDataLoss <= s.To || slices.ContainsFunc(c.Faults, s.Overlaps) || c.mayBeAbsent(s) ||
		slices.ContainsFunc(c.Breaks, func(b *Break) bool { return b.Overlaps(s) })
}

func (c *checker) mayBeAbsent(s Span) bool {
	return slices.ContainsFunc(c.Absences, func(a *Span) bool { return a.Overlaps(s) })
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
func (g *generation) buildLog() {
	g.log, g.offsets = map[int]*Message{}, map[*Message]int{}
	for i, r := range g.Readings {
		for _, d := range r.Deliveries {
			if g.contains(r.Span) && d.ID >= 0 && g.log[d.Offset] != g.Messages[d.ID] {
				g.addToLog(r.describe(i), d.Offset, g.Messages[d.ID])
			}
		}
	}
}

func (g *generation) addToLog(reader string, offset int, m *Message) {
	other, isDuplicate := g.offsets[m]
	switch {
	case g.log[offset] != nil:
		g.addViolation(Offsets, "%s got message %d at offset %d, where another reader got %d", reader, m.ID, offset, g.log[offset].ID)
		return
	case isDuplicate && (m.Route != ops.DeadLetter || !g.mayStartNonEmpty()):
		g.addViolation(Uniqueness, "message %d has the offsets %d and %d", m.ID, other, offset)
	case g.createdBy != nil && m.storedBy() < g.createdBy.From && !m.Resent && !g.mayStartNonEmpty():
		g.addViolation(Origin, "%s got message %d, which was confirmed before the stream was deleted", reader, m.ID)
	}
	g.log[offset], g.offsets[m] = m, offset
}

// precedes reports whether a must have a lower offset than b, if both are in the generation.
func (g *generation) precedes(a, b *Message) bool {
	if a.From <= g.From || b.From <= g.From {
		return false
	}
	sequential := a.Publisher == b.Publisher && a.Route != ops.DeadLetter || a.Reference != "" && a.Reference == b.Reference
	return a.storedBy() < b.From || sequential && a.ID < b.ID
}

func (g *generation) checkOrder() {
	offsets := slices.Sorted(maps.Keys(g.log))
	for i, lower := range offsets {
		for _, higher := range offsets[i+1:] {
			if g.precedes(g.log[higher], g.log[lower]) {
				g.addViolation(Order, "message %d at offset %d has overtaken message %d at offset %d", g.log[lower].ID, lower, g.log[higher].ID, higher)
				return
			}
		}
	}
}

// checkConservation checks that each confirmed message that no reader received can be placed at an offset
// that no reader received. checkReaders separately checks whether the readers were allowed to miss that
// offset.
func (g *generation) checkConservation() {
	for _, m := range g.Messages {
		_, seen := g.offsets[m]
		mustBeRouted := m.Route == ops.Native || m.Route == ops.Direct || g.firstDataLoss > m.To
		if m.Route != ops.Native && g.mayBeAbsent(Span{From: m.From, To: m.storedBy()}) {
			mustBeRouted = false // an unroutable message is confirmed too
		}
		if !seen && g.contains(m.Span) && mustBeRouted && !g.fitsUnseenOffset(m) {
			g.addViolation(Conservation, "message %d was confirmed at %v, and is not in the stream", m.ID, m.To)
		}
	}
}

func (g *generation) fitsUnseenOffset(m *Message) bool {
	from, below, end := 0, -1, 0
	for offset, other := range g.log {
		end = max(end, offset+1)
		if g.precedes(other, m) {
			from = max(from, offset+1)
		} else if g.precedes(m, other) && (below < 0 || offset < below) {
			below = offset
		}
	}
	if below < 0 {
		below = end
		if !g.Complete || g.To != Never {
			return true
		}
	}
	for offset := from; offset < below; offset++ {
		if g.log[offset] == nil {
			return true
		}
	}
	return false
}
