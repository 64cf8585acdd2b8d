package model

import (
	"slices"

	"warren/test/sim/standby/ops"
)

// checkConservation checks that a stored message remains, unless a client has removed it. If that was a worker,
// its outputs must remain.
func (c *checker) checkConservation(m *Message) {
	if !c.wasStored(m) || c.remains(m) || c.mayBeDeleted(m) || c.mayBeTrimmed(m) {
		return
	}
	acks := c.possibleSettlements(m, ops.Ack, ops.Work, ops.Transact)
	outputsRemain := func(d *Delivery) bool {
		mayBeSeparated := d.Settlement == ops.Work && !c.keepsCauses(d.Settled)
		return mayBeSeparated || !slices.ContainsFunc(d.Outputs, c.isGone)
	}
	switch {
	case len(acks) == 0:
		c.reportLoss(m)
	case !slices.ContainsFunc(acks, outputsRemain):
		c.report(Conservation, "%v is gone, and so is what its worker published before the acknowledgement", m)
	}
}

func (c *checker) wasStored(m *Message) bool {
	delivered := slices.ContainsFunc(c.deliveries[m], func(d *Delivery) bool { return c.isDurable(d.Action) })
	return delivered || c.isDurable(m.Action)
}

// mayBeDeleted reports whether a message may have been deleted with its queue, or have found none.
func (c *checker) mayBeDeleted(m *Message) bool {
	return m.Queue == ops.Recreated && slices.ContainsFunc(c.Recreations, func(r *Action) bool {
		fate := c.fateOf(*r)
		return fate == uncertain || (fate == kept && r.To >= m.From)
	})
}

// possibleSettlements returns the deliveries of a message whose settlement is of one of the kinds, and may be kept.
func (c *checker) possibleSettlements(m *Message, kinds ...ops.Settlement) (settled []*Delivery) {
	for _, d := range c.deliveries[m] {
		if slices.Contains(kinds, d.Settlement) && c.fateOf(d.Settled) != discarded {
			settled = append(settled, d)
		}
	}
	return settled
}

// checkTransactions checks that at most one atomic transaction consumed a message, and that it is whole.
func (c *checker) checkTransactions(m *Message) {
	commits := 0
	for _, d := range c.possibleSettlements(m, ops.Transact) {
		hasEffect := c.fateOf(d.Settled) == kept || slices.ContainsFunc(d.Outputs, c.remains)
		if !hasEffect || c.precedesLoss(d.Settled) {
			continue
		}
		commits++
		if c.remains(m) || slices.ContainsFunc(d.Outputs, c.isGone) {
			c.report(Atomicity, "the transaction that turned %v into %v took effect in part", m, d.Outputs)
		}
	}
	if commits > 1 {
		c.report(Atomicity, "%d transactions consumed %v", commits, m)
	}
}
