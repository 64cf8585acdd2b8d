package model

import (
	"slices"

	"warren/test/sim/link/ops"
)

// precedes reports whether a is certainly stored before b, given that the source stream contains both.
func precedes(a, b *Message) bool {
	return a.To < b.From || a.ConnectionID == b.ConnectionID && a.ID < b.ID
}

func (h *History) hasDataLoss() bool {
	return slices.ContainsFunc(h.Faults, func(f Fault) bool { return f.LosesData })
}

// mustArriveFromStream implements mustArrive for a confirmed message that was published to a source stream.
func (c *checker) mustArriveFromStream(m *Message, r route) bool {
	p := &c.Program
	if p.LateSource && !c.sourceExistsSince(m) {
		return false
	}
	// A new shovel starts at the end of an existing stream, unless an earlier shovel has stored its offset
	// there.
	offsetLost := p.LateSource && c.hasRequest(ops.DeleteLink, func(d *Request) bool { return d.Scheduled })
	if p.Start == ops.First || !p.Late && !offsetLost && !c.hasDataLoss() {
		return true
	}
	// The shovel started at an unknown time. The arrival of an earlier message proves that it was running.
	return slices.ContainsFunc(c.Messages[:m.ID], func(earlier *Message) bool {
		return precedes(earlier, m) && !c.mayBeErased(earlier) && len(c.deliveriesOn(earlier, r)) > 0
	})
}

// sourceExistsSince reports whether the source has certainly existed since a message was published.
func (h *History) sourceExistsSince(m *Message) bool {
	exists := false
	for _, r := range h.Requests { // requests are sequential
		if r.Queue == ops.In && r.Op == ops.DeleteQueue {
			exists = false
		} else if r.Queue == ops.In && r.Op == ops.DeclareQueue && r.To <= m.From {
			exists = true
		}
	}
	return exists && !h.hasDataLoss() || m.From >= h.HealedAt
}

// checkStartOffset checks that a shovel that starts at the end of a stream does not forward older messages.
func (c *checker) checkStartOffset(d *Delivery) {
	p := &c.Program
	if d.ID < 0 || !p.ReadsStream() || p.Start == ops.First || c.hasDataLoss() {
		return
	}
	if m := c.Messages[d.ID]; !c.hasRequest(ops.SetLink, func(r *Request) bool { return r.From <= m.To }) {
		c.addViolation(Origin, "m%d is older than the shovel, and reached %v", m.ID, d.Place)
	}
}

// checkStreamOrder checks that messages arrive in the order of the source stream, even across connections and
// during faults. It skips redeliveries, because a failed consumer of the destination may have requeued them.
func (c *checker) checkStreamOrder() {
	var arrivals []*Delivery
	for _, d := range c.Deliveries {
		if !c.Program.FromStream || d.ID < 0 || d.Redelivered || c.mayBeErased(c.Messages[d.ID]) {
			continue
		}
		if slices.ContainsFunc(arrivals, func(a *Delivery) bool { return a.ID == d.ID && a.Place == d.Place }) {
			continue // checkUniqueness decides whether a repetition is allowed
		}
		for _, earlier := range arrivals {
			if earlier.Place == d.Place && precedes(c.Messages[d.ID], c.Messages[earlier.ID]) {
				c.addViolation(Order, "m%d overtook m%d in %v", earlier.ID, d.ID, d.Place)
				return
			}
		}
		arrivals = append(arrivals, d)
	}
}
