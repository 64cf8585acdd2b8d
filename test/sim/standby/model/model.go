// Package model checks the history of a primary and its standby.
//
// A handover changes no guarantee, so the model treats both clusters as one broker. A promotion continues from the
// state that the old primary had at one instant, between the reported replication point and the end of the
// promotion. A restore continues from the instants of its snapshots. Both begin a branch of the history.
// Each action therefore has a fate: it is part of the last primary's past, or it may be, or it is not.
package model

import (
	"fmt"
	"slices"
)

// The properties.
const (
	Conservation = "conservation"
	Origin       = "origin"
	Uniqueness   = "uniqueness"
	Order        = "order"
	Atomicity    = "atomicity"
	Offsets      = "offsets"
	LastCopy     = "last-copy"
	Recovery     = "recovery"
	Values       = "values"
	Roles        = "roles"
	Progress     = "progress"
)

// Violation is a property that did not hold.
type Violation struct{ Property, Text string }

type checker struct {
	*History
	deliveries map[*Message][]*Delivery
	forks      []fork
	violations []Violation
}

// Check returns the violations in a history whose final consumers have received everything.
func Check(h *History) []Violation {
	var rescued []*Delivery
	if h.Rescue != nil {
		drained, first := *h, h.Rescue.FirstDelivery
		drained.Deliveries, rescued = h.Deliveries[:first], h.Deliveries[first:]
		h = &drained
	}
	c := &checker{History: h, deliveries: map[*Message][]*Delivery{}}
	for _, d := range h.Deliveries {
		c.deliveries[d.Message] = append(c.deliveries[d.Message], d)
	}
	c.findForks()
	c.checkRoles()
	for _, m := range h.Messages {
		if !c.isAffectedByRepair(m) {
			c.checkConservation(m)
			c.checkTransactions(m)
		}
	}
	for _, d := range h.Deliveries {
		if c.fateOf(d.Action) == kept && !c.isAffectedByRepair(d.Message) {
			c.checkOrigin(d)
			c.checkRepetition(d)
			c.checkKeyOrder(d)
		}
	}
	for _, r := range h.Readings {
		c.checkReading(r)
	}
	c.checkFinalOrder()
	c.checkRegisters()
	c.checkRepairs()
	if h.Rescue != nil {
		c.checkRescue(rescued)
	}
	return c.violations
}

func (c *checker) report(property, format string, args ...any) {
	c.violations = append(c.violations, Violation{property, fmt.Sprintf(format, args...)})
}

// remains reports whether the last primary had a message.
func (c *checker) remains(m *Message) bool {
	return slices.ContainsFunc(c.deliveries[m], func(d *Delivery) bool { return d.Final })
}

func (c *checker) isGone(m *Message) bool { return !c.remains(m) }
