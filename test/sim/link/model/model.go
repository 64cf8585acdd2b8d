package model

import (
	"fmt"
	"slices"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/link/ops"
)

// The properties that Check verifies. Each comment describes a violation.
const (
	Conservation = "conservation" // a confirmed message was lost
	Origin       = "origin"       // a message was corrupt, or arrived in a queue that it has no route to
	Uniqueness   = "uniqueness"   // a message arrived twice
	Order        = "order"        // a message overtook an earlier one of its connection
	Loop         = "loop"         // a message came back to its cluster
	Hosts        = "hosts"        // two nodes ran one link
	Count        = "count"        // a shovel with delete-after moved too many or too few messages
	Progress     = "progress"     // the link did not work although the clusters were healthy
)

// Violation is a property that did not hold.
type Violation struct{ Property, Text string }

// checker checks one history and collects its violations.
type checker struct {
	*History
	deliveries map[int][]*Delivery // by message, in chronological order
	violations []Violation
}

func newChecker(h *History) *checker {
	c := &checker{History: h, deliveries: map[int][]*Delivery{}}
	for _, d := range h.Deliveries {
		c.deliveries[d.ID] = append(c.deliveries[d.ID], d)
	}
	return c
}

func (c *checker) addViolation(property, format string, args ...any) {
	c.violations = append(c.violations, Violation{property, fmt.Sprintf(format, args...)})
}

func (c *checker) deliveriesOn(m *Message, r route) []*Delivery {
	return slices.DeleteFunc(slices.Clone(c.deliveries[m.ID]), func(d *Delivery) bool { return !slices.Contains(r.places, d.Place) })
}

// Check returns the violations of a history in which all queues have been emptied.
func Check(h *History) []Violation {
	c := newChecker(h)
	for _, d := range h.Deliveries {
		c.checkOrigin(d)
		c.checkStartOffset(d)
	}
	for _, m := range h.Messages {
		for _, r := range h.routes(m) {
			c.checkArrival(m, r)
			c.checkUniqueness(m, r)
			c.checkOrder(m, r)
		}
	}
	c.checkStreamOrder()
	c.checkDeleteAfterCount()
	c.checkHosts()
	return c.violations
}

// AllArrived reports whether every message that must be delivered has been delivered.
func AllArrived(h *History) bool {
	c := newChecker(h)
	for _, m := range h.Messages {
		for _, r := range h.routes(m) {
			c.checkArrival(m, r)
		}
	}
	return len(c.violations) == 0
}

// HasCrossedLink reports whether a message that was published on a side after h.HealedAt has reached the end
// of all its routes.
func HasCrossedLink(h *History, side int) bool {
	c := newChecker(h)
	return slices.ContainsFunc(h.Messages, func(m *Message) bool {
		return m.From >= h.HealedAt && m.Side == side && !slices.ContainsFunc(h.routes(m), func(r route) bool { return len(c.deliveriesOn(m, r)) == 0 })
	})
}

func (c *checker) checkOrigin(d *Delivery) {
	if d.ID < 0 {
		c.addViolation(Origin, "%v delivered a message that no client has published", d.Place)
		return
	}
	m := c.Messages[d.ID]
	if !slices.ContainsFunc(c.routes(m), func(r route) bool { return slices.Contains(r.places, d.Place) }) {
		c.addViolation(Origin, "m%d has no route to %v", m.ID, d.Place)
	}
	if wantHops := max(d.Side-m.Side, m.Side-d.Side); c.Program.Kind == ops.ExchangeFederation && d.Hops != wantHops {
		c.addViolation(Loop, "m%d was published on side %d, and reached %v after %d hops", m.ID, m.Side, d.Place, d.Hops)
	}
}

func (c *checker) checkArrival(m *Message, r route) {
	acked := slices.DeleteFunc(c.deliveriesOn(m, r), func(d *Delivery) bool { return !d.Acked })
	switch {
	case len(acked) == 0 && c.mustArrive(m, r):
		c.addViolation(Conservation, "m%d was confirmed, and never reached %v", m.ID, r.end)
	case len(acked) > 0 && acked[0].Leftover && c.Program.DeleteAfter == 0 && c.mustArrive(m, r):
		c.addViolation(Progress, "the link left m%d in %v", m.ID, acked[0].Place)
	}
}

// checkUniqueness reports a violation if the deliveries of m prove that it was duplicated. Redeliveries of a
// single copy are allowed.
func (c *checker) checkUniqueness(m *Message, r route) {
	deliveries := c.deliveriesOn(m, r)
	if c.mayRepeatMessages() || c.mayBeErased(m) || r.crossesLink && c.mayLoseMessages() || slices.ContainsFunc(deliveries, c.mayRaceWithLink) {
		return
	}
	for i, later := range deliveries {
		for _, earlier := range deliveries[:i] {
			notMarkedRedelivered := !later.Redelivered && later.Place == earlier.Place && !c.Program.Reads(later.Place)
			alreadyRemoved := earlier.CommittedAt < later.ConsumerStart || earlier.CommittedAt != Never && later.Place != earlier.Place
			if notMarkedRedelivered || alreadyRemoved {
				c.addViolation(Uniqueness, "m%d arrived twice: in %v at %v, and in %v at %v", m.ID, earlier.Place, earlier.At, later.Place, later.At)
				return
			}
		}
	}
}

// mayRaceWithLink reports whether d may be a message that a client consumed from the link's source after the
// link had forwarded it. This happens if a fault kept the link from acknowledging the message. After the
// clusters have healed, clients consume from a source only if the link is two-way or has finished.
func (c *checker) mayRaceWithLink(d *Delivery) bool {
	p := &c.Program
	return p.Reads(d.Place) && len(c.Faults) > 0 && (d.At < c.HealedAt || d.Redelivered && (p.TwoWay || p.DeleteAfter != 0))
}

// checkOrder checks that m did not overtake the previous message of its connection. All messages of a
// connection have the same key and priority.
func (c *checker) checkOrder(m *Message, r route) {
	p := &c.Program
	if r.crossesLink && (p.ToLength > 0 || p.TwoWay && p.FromLength > 0) { // a refused message is retried later
		return
	}
	firstDelivery := func(m *Message) *Delivery { // nil unless only the end of the route has delivered the message
		if deliveries := c.deliveriesOn(m, r); len(deliveries) > 0 && !slices.ContainsFunc(deliveries, func(d *Delivery) bool { return d.Place != r.end }) {
			return deliveries[0]
		}
		return nil
	}
	for _, earlier := range slices.Backward(c.Messages[m.ConnectionID:m.ID]) {
		if earlier.ConnectionID != m.ConnectionID {
			continue
		}
		a, b := firstDelivery(earlier), firstDelivery(m)
		if a != nil && b != nil && slices.Index(c.Deliveries, b) < slices.Index(c.Deliveries, a) && !c.mayReorder(earlier, a) {
			c.addViolation(Order, "m%d overtook m%d in %v", m.ID, earlier.ID, r.end)
		}
		return
	}
}

// mayReorder reports whether later messages were allowed to overtake m before its delivery d.
func (c *checker) mayReorder(m *Message, d *Delivery) bool {
	p := &c.Program
	// Messages can be reordered when a client that competes with the link requeues them, or when a second
	// link moves them back.
	hasCompetitor := p.Reads(d.Place) || slices.ContainsFunc(c.Deliveries, func(o *Delivery) bool { return p.Reads(o.Place) && !o.Leftover })
	return hasCompetitor || c.mayBeErased(m) || c.overlapsFault(Span{From: m.From, To: d.At})
}

func (c *checker) checkDeleteAfterCount() {
	p := &c.Program
	setLinkIndex := slices.IndexFunc(c.Requests, func(r *Request) bool { return r.Op == ops.SetLink })
	if p.DeleteAfter == 0 || setLinkIndex < 0 || len(c.Faults) > 0 || c.mayLoseMessages() {
		return
	}
	moved, backlog := 0, 0
	for _, m := range c.Messages {
		if slices.ContainsFunc(c.deliveries[m.ID], func(d *Delivery) bool { return d.Place == p.Destination() }) {
			moved++
		}
		if m.To < c.Requests[setLinkIndex].From {
			backlog++
		}
	}
	switch {
	case p.DeleteAfter == ops.QueueLength && moved < backlog:
		c.addViolation(Count, "the shovel moved %d messages of a backlog of %d", moved, backlog)
	case p.DeleteAfter > 0 && moved != p.DeleteAfter:
		c.addViolation(Count, "the shovel moved %d messages instead of %d", moved, p.DeleteAfter)
	}
}

// hostOverlapMax is how long a link's previous node may keep its connections during a graceful stop.
const hostOverlapMax = 5 * time.Second

// checkHosts checks that two nodes never run the same link for longer than hostOverlapMax, unless a fault
// delays the metadata of the previous node. One that is frozen runs nothing, but its connections stay open.
func (c *checker) checkHosts() {
	for i, a := range c.Connections {
		for _, b := range c.Connections[:i] {
			overlap := Span{From: max(a.From, b.From), To: min(a.To, b.To)}
			if a.Side != b.Side || a.Node == b.Node || overlap.To-overlap.From <= hostOverlapMax {
				continue
			}
			if !slices.ContainsFunc(c.Faults, func(f Fault) bool {
				return f.Side == a.Side && delaysMetadata(f) && overlap.To <= f.To+hostOverlapMax && f.Overlaps(overlap)
			}) {
				c.addViolation(Hosts, "%s and %s of side %d both ran the link from %v to %v", b.Node, a.Node, a.Side, overlap.From, overlap.To)
			}
		}
	}
}

func delaysMetadata(f Fault) bool {
	return slices.Contains([]fault.Kind{fault.LagMetadata, fault.RestartLagging, fault.Freeze}, f.Fault.Kind)
}
