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
	j := &checker{History: h, deliveries: map[int][]*Delivery{}}
	for _, d := range h.Deliveries {
		j.deliveries[d.ID] = append(j.deliveries[d.ID], d)
	}
	return j
}

func (j *checker) addViolation(property, format string, args ...any) {
	j.violations = append(j.violations, Violation{property, fmt.Sprintf(format, args...)})
}

// deliveriesOn returns the deliveries of a message on a route.
func (j *checker) deliveriesOn(m *Message, r route) []*Delivery {
	return slices.DeleteFunc(slices.Clone(j.deliveries[m.ID]), func(d *Delivery) bool { return !slices.Contains(r.places, d.Place) })
}

// Check returns the violations of a history in which all queues have been emptied.
func Check(h *History) []Violation {
	j := newChecker(h)
	for _, d := range h.Deliveries {
		j.checkOrigin(d)
		j.checkStartOffset(d)
	}
	for _, m := range h.Messages {
		for _, r := range h.routes(m) {
			j.checkArrival(m, r)
			j.checkUniqueness(m, r)
			j.checkOrder(m, r)
		}
	}
	j.checkStreamOrder()
	j.checkDeleteAfterCount()
	j.checkHosts()
	return j.violations
}

// AllArrived reports whether every message that must be delivered has been delivered.
func AllArrived(h *History) bool {
	j := newChecker(h)
	for _, m := range h.Messages {
		for _, r := range h.routes(m) {
			j.checkArrival(m, r)
		}
	}
	return len(j.violations) == 0
}

// HasCrossedLink reports whether a message that was published on a side after h.HealedAt has reached the end
// of all its routes.
func HasCrossedLink(h *History, side int) bool {
	j := newChecker(h)
	return slices.ContainsFunc(h.Messages, func(m *Message) bool {
		return m.From >= h.HealedAt && m.Side == side && !slices.ContainsFunc(h.routes(m), func(r route) bool { return len(j.deliveriesOn(m, r)) == 0 })
	})
}

func (j *checker) checkOrigin(d *Delivery) {
	if d.ID < 0 {
		j.addViolation(Origin, "%v delivered a message that no client has published", d.Place)
		return
	}
	m := j.Messages[d.ID]
	if !slices.ContainsFunc(j.routes(m), func(r route) bool { return slices.Contains(r.places, d.Place) }) {
		j.addViolation(Origin, "m%d has no route to %v", m.ID, d.Place)
	}
	if wantHops := max(d.Side-m.Side, m.Side-d.Side); j.Program.Kind == ops.ExchangeFederation && d.Hops != wantHops {
		j.addViolation(Loop, "m%d was published on side %d, and reached %v after %d hops", m.ID, m.Side, d.Place, d.Hops)
	}
}

func (j *checker) checkArrival(m *Message, r route) {
	acked := slices.DeleteFunc(j.deliveriesOn(m, r), func(d *Delivery) bool { return !d.Acked })
	switch {
	case len(acked) == 0 && j.mustArrive(m, r):
		j.addViolation(Conservation, "m%d was confirmed, and never reached %v", m.ID, r.end)
	case len(acked) > 0 && acked[0].Leftover && j.Program.DeleteAfter == 0 && j.mustArrive(m, r):
		j.addViolation(Progress, "the link left m%d in %v", m.ID, acked[0].Place)
	}
}

// checkUniqueness reports a violation if the deliveries of m prove that it was duplicated. Redeliveries of a
// single copy are allowed.
func (j *checker) checkUniqueness(m *Message, r route) {
	deliveries := j.deliveriesOn(m, r)
	if j.mayBeErased(m) || r.crossesLink && j.mayLoseMessages() || slices.ContainsFunc(deliveries, j.mayRaceWithLink) {
		return
	}
	for i, later := range deliveries {
		for _, earlier := range deliveries[:i] {
			notMarkedRedelivered := !later.Redelivered && later.Place == earlier.Place && !j.Program.Reads(later.Place)
			alreadyRemoved := earlier.CommittedAt < later.ConsumerStart || earlier.CommittedAt != Never && later.Place != earlier.Place
			if notMarkedRedelivered || alreadyRemoved {
				j.addViolation(Uniqueness, "m%d arrived twice: in %v at %v, and in %v at %v", m.ID, earlier.Place, earlier.At, later.Place, later.At)
				return
			}
		}
	}
}

// mayRaceWithLink reports whether d may be a message that a client consumed from the link's source after the
// link had forwarded it. This happens if a fault kept the link from acknowledging the message. After the
// clusters have healed, clients consume from a source only if the link is two-way or has finished.
func (j *checker) mayRaceWithLink(d *Delivery) bool {
	p := &j.Program
	return p.Reads(d.Place) && len(j.Faults) > 0 && (d.At < j.HealedAt || d.Redelivered && (p.TwoWay || p.DeleteAfter != 0))
}

// checkOrder checks that m did not overtake the previous message of its connection. All messages of a
// connection have the same key and priority.
func (j *checker) checkOrder(m *Message, r route) {
	p := &j.Program
	if r.crossesLink && (p.ToLength > 0 || p.TwoWay && p.FromLength > 0) { // a refused message is retried later
		return
	}
	firstDelivery := func(m *Message) *Delivery { // nil unless only the end of the route has delivered the message
		if deliveries := j.deliveriesOn(m, r); len(deliveries) > 0 && !slices.ContainsFunc(deliveries, func(d *Delivery) bool { return d.Place != r.end }) {
			return deliveries[0]
		}
		return nil
	}
	for _, earlier := range slices.Backward(j.Messages[m.ConnectionID:m.ID]) {
		if earlier.ConnectionID != m.ConnectionID {
			continue
		}
		a, b := firstDelivery(earlier), firstDelivery(m)
		if a != nil && b != nil && slices.Index(j.Deliveries, b) < slices.Index(j.Deliveries, a) && !j.mayReorder(earlier, a) {
			j.addViolation(Order, "m%d overtook m%d in %v", m.ID, earlier.ID, r.end)
		}
		return
	}
}

// mayReorder reports whether later messages were allowed to overtake m before its delivery d.
func (j *checker) mayReorder(m *Message, d *Delivery) bool {
	p := &j.Program
	// Messages can be reordered when a client that competes with the link requeues them, or when a second
	// link moves them back.
	hasCompetitor := p.Reads(d.Place) || slices.ContainsFunc(j.Deliveries, func(o *Delivery) bool { return p.Reads(o.Place) && !o.Leftover })
	return hasCompetitor || j.mayBeErased(m) || j.overlapsFault(Span{m.From, d.At})
}

func (j *checker) checkDeleteAfterCount() {
	p := &j.Program
	setLinkIndex := slices.IndexFunc(j.Requests, func(r *Request) bool { return r.Op == ops.SetLink })
	if p.DeleteAfter == 0 || setLinkIndex < 0 || len(j.Faults) > 0 || j.mayLoseMessages() {
		return
	}
	moved, backlog := 0, 0
	for _, m := range j.Messages {
		if slices.ContainsFunc(j.deliveries[m.ID], func(d *Delivery) bool { return d.Place == p.Destination() }) {
			moved++
		}
		if m.To < j.Requests[setLinkIndex].From {
			backlog++
		}
	}
	switch {
	case p.DeleteAfter == ops.QueueLength && moved < backlog:
		j.addViolation(Count, "the shovel moved %d messages of a backlog of %d", moved, backlog)
	case p.DeleteAfter > 0 && moved != p.DeleteAfter:
		j.addViolation(Count, "the shovel moved %d messages instead of %d", moved, p.DeleteAfter)
	}
}

// handoverMax is how long a link's previous node may keep its connections while it stops the link gracefully.
const hostOverlapMax = 5 * time.Second

// checkHosts checks that two nodes never run the same link for longer than hostOverlapMax, unless a fault
// delays the metadata of the previous node.
func (j *checker) checkHosts() {
	for i, a := range j.Connections {
		for _, b := range j.Connections[:i] {
			overlap := Span{max(a.From, b.From), min(a.To, b.To)}
			if a.Side != b.Side || a.Node == b.Node || overlap.To-overlap.From <= hostOverlapMax {
				continue
			}
			if !slices.ContainsFunc(j.Faults, func(f Fault) bool {
				return f.Side == a.Side && isMetadataLag(f) && overlap.To <= f.To+hostOverlapMax && f.overlaps(overlap)
			}) {
				j.addViolation(Hosts, "%s and %s of side %d both ran the link from %v to %v", b.Node, a.Node, a.Side, overlap.From, overlap.To)
			}
		}
	}
}

func isMetadataLag(f Fault) bool {
	return f.Fault.Kind == fault.LagMetadata || f.Fault.Kind == fault.RestartLagging
}
