package model

import (
	"cmp"
	"slices"
	"time"

	"warren/test/sim/stream/ops"
)

// rebalanceMax is how long a group may take to activate a consumer after one has joined or left.
const rebalanceMax = 300 * time.Millisecond

// checkActive checks that two single active consumers of a group are active at the same time only during a
// fault, and that a newly active consumer reads the offset that its predecessor stored.
func (c *checker) checkActive() {
	for i, a := range c.Readings {
		for j, b := range c.Readings[:i] {
			if a.Step.Start != ops.Active || a.Step.Name != b.Step.Name || c.isDisturbed(Span{From: b.From, To: a.ActivatedAt}) {
				continue
			}
			if a.ActivatedAt < b.EndedAt && b.ActivatedAt < a.EndedAt {
				c.addViolation(Active, "%s became active at %v, while %s was", a.describe(i), a.ActivatedAt, b.describe(j))
			}
			if n := len(b.Deliveries); b.Deactivated && n > 0 && a.Step.Offset <= b.Deliveries[n-1].Offset && !c.isDisturbed(Span{From: 0, To: a.To}) {
				c.addViolation(Numbers, "%s did not find the offset %d that %s had stored", a.describe(i), b.Deliveries[n-1].Offset, b.describe(j))
			}
		}
	}
	for _, m := range c.Members {
		c.checkActiveSelection(m.Step, min(m.EndedAt, m.To+time.Second)-timestampResolution)
		c.checkActiveSelection(m.Step, m.EndedAt-timestampResolution)
	}
}

// checkActiveSelection checks which consumer of a group is active at the given time, unless the group is
// rebalancing. With members numbered in joining order, it must be the partition index modulo the group size,
// or the first member if there is no super stream.
func (c *checker) checkActiveSelection(group ops.Step, at time.Duration) {
	var members []*Reading
	rebalanceSpan := Span{From: at - rebalanceMax, To: at}
	for _, m := range c.Members {
		switch {
		case m.Step.Name != group.Name:
		case m.Overlaps(rebalanceSpan) || rebalanceSpan.Overlaps(Span{From: m.EndedAt, To: m.EndedAt}):
			return
		case m.To < at && at < m.EndedAt:
			if slices.ContainsFunc(members, func(other *Reading) bool { return other.Overlaps(Span{From: m.From, To: m.To}) }) {
				return // the order is unknown
			}
			members = append(members, m)
		}
	}
	if len(members) == 0 || c.isDisturbed(Span{From: 0, To: at}) {
		return
	}
	slices.SortFunc(members, func(a, b *Reading) int { return cmp.Compare(a.From, b.From) })
	index := 0
	if group.Super {
		index = c.Program.Partition % len(members)
	}
	if !slices.ContainsFunc(c.Readings, func(period *Reading) bool {
		return period.Step.Name == group.Name && period.From == members[index].From && period.ActivatedAt <= at && at < period.EndedAt
	}) {
		c.addViolation(Active, "at %v, number %d of the %d consumers called %q was not active", at, index, len(members), group.Name)
	}
}
