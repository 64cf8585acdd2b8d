package model

import (
	"slices"

	"warren/test/sim/standby/ops"
)

// replicas is the number of disks that have each Raft group.
const replicas = 3

// hasCompleteDisks reports whether each disk of a restore must have all groups, without a lag. For that, the restore
// must be the only fault of its cluster, from the first snapshot to its own end.
func (c *checker) hasCompleteDisks(r *Restore) bool {
	faults := 0
	for _, f := range c.Faults {
		if f.Side == r.Side && !f.Between && f.Overlaps(r.Span) {
			faults++
		}
	}
	return faults <= 1 && r.Disks <= replicas
}

// checkRepairs checks that complete disks need no repair, and that a cluster serves nobody
// while it needs one.
func (c *checker) checkRepairs() {
	for _, r := range c.Restores {
		if r.RepairedAt > 0 && c.hasCompleteDisks(r) {
			c.report(Recovery, "side %d needed a repair at %v, although it had no fault since its first snapshot", r.Side, r.To)
		}
	}
	for _, a := range c.clientActions() {
		if a.Branch != nil && a.Branch.Restore != nil && a.To < a.Branch.Restore.RepairedAt {
			c.report(Recovery, "side %d served a client at %v, although it needed a repair", a.Side, a.To)
			return
		}
	}
}

// isAffectedByRepair reports whether a message may have been on its way between Raft groups that did not match.
func (c *checker) isAffectedByRepair(m *Message) bool {
	if !slices.ContainsFunc(c.forksAfter(m.Action), func(f fork) bool { return f.Repaired }) {
		return false
	}
	isHandedOver := m.Queue == ops.Delayed || c.mayBeDead(m) || len(c.possibleSettlements(m, ops.Transact)) > 0
	isOutput := m.Queue == ops.Output || m.Queue == ops.SecondOutput
	return isHandedOver || isOutput || slices.Contains(c.Moved, m.Queue)
}

// reportLoss tells a message that a restore had to keep from one that had a copy on the standby or a newer disk.
func (c *checker) reportLoss(m *Message) {
	forks := c.forksAfter(m.Action)
	if len(forks) > 0 && forks[0].Restore != nil && m.To >= forks[0].Instant.From {
		c.report(LastCopy, "%v had a copy after the restore at %v, and no command has named its loss", m, forks[0].Began)
		return
	}
	c.report(Conservation, "%v is lost", m)
}
