// Package model checks the histories of the undo workload. It imports none of the engine.
//
// A publish creates one instance of a message, and each replay may create another. The model follows an instance
// through every queue and entry of the trash that the commands permit (instance.go), and then judges the deliveries.
package model

import (
	"fmt"
	"slices"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// Violation is a property that did not hold.
type Violation struct{ Property, Text string }

// The properties.
const (
	Removal      = "removal"
	Uniqueness   = "uniqueness"
	Redelivery   = "redelivered"
	Order        = "order"
	Conservation = "conservation"
	Origin       = "origin"
)

const (
	// latency is how long a cluster without faults may take for work that no client waits for.
	latency = 300 * time.Millisecond
	// recovery is how long a fault has effects after the cluster is healthy again.
	recovery = 3 * time.Second
	// rounding covers times that the broker records in milliseconds.
	rounding = 2 * time.Millisecond
	// harmlessClockError is less than the long retentions, and than the final wait for a delayed message.
	harmlessClockError = 10 * time.Second
)

// family is a message, or all its copies. Its deliveries cannot be told apart.
type family struct {
	message    *Message
	isCopy     bool
	instances  []*instance
	deliveries []*Delivery
}

func (f *family) String() string { return nameOf(f.message, f.isCopy) }

type checker struct {
	*History
	removals          []*removal
	originals, copies []*family // by message ID
	violations        []Violation
}

// Check returns the violations of a history.
func Check(h *History) []Violation {
	c := &checker{History: h}
	c.listRemovals()
	c.listFamilies()

	for _, f := range slices.Concat(c.originals, c.copies) {
		c.checkPlaces(f)
		c.checkUniqueness(f)
		c.checkRedelivered(f)
		c.checkConservation(f)
	}
	c.checkOrder(c.originals)
	c.checkOrder(c.copies)
	c.checkUndoneFirst()
	c.checkKeys()
	return c.violations
}

func (c *checker) report(property, format string, args ...any) {
	c.violations = append(c.violations, Violation{property, fmt.Sprintf(format, args...)})
}

func (c *checker) listFamilies() {
	for _, m := range c.Messages {
		c.originals = append(c.originals, &family{message: m})
		c.copies = append(c.copies, &family{message: m, isCopy: true})
	}
	for _, d := range c.Deliveries {
		f := c.originals[d.Message.ID]
		if d.IsCopy {
			f = c.copies[d.Message.ID]
		}
		f.deliveries = append(f.deliveries, d)
	}

	for id := range c.Messages {
		c.addPublished(c.originals[id])
		for _, replay := range c.commandsOf(ops.Replay) {
			c.addReplayed(c.copies[id], replay)
		}
	}
}

func (c *checker) commandsOf(op ops.Op) (commands []*Command) {
	for _, command := range c.Commands {
		if command.Step.Op == op {
			commands = append(commands, command)
		}
	}
	return commands
}

// afterFaults returns t, or the end of the faults that may delay what happens at t.
func (c *checker) afterFaults(t time.Duration) time.Duration {
	for changed := true; changed; {
		changed = false
		for _, f := range c.Faults {
			if f.From <= t+latency && t < f.To+recovery {
				t, changed = f.To+recovery, true
			}
		}
	}
	return t
}

// settled returns when the work has ended that began at t, and that no client waits for.
func (c *checker) settled(t time.Duration) time.Duration {
	return min(Never, c.afterFaults(t)+latency)
}

func (c *checker) hasFault(s timeline.Span) bool {
	return slices.ContainsFunc(c.Faults, func(f timeline.Span) bool { return s.Overlaps(span(f.From, f.To+recovery)) })
}

// timestampError bounds the distance between a time that the broker has recorded and the true one.
func (c *checker) timestampError() time.Duration { return rounding + c.Clocks.Overall().Timestamp() }

// keepsLongRetentions reports whether the clocks let a retention of an hour outlast the run.
func (c *checker) keepsLongRetentions() bool { return c.Clocks.Overall().Early <= harmlessClockError }

func span(from, to time.Duration) timeline.Span { return timeline.Span{From: from, To: to} }
