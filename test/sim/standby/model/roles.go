package model

import (
	"slices"

	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

// checkRoles checks that only a promotion makes both clusters serve, and that it needs force or a fault.
func (c *checker) checkRoles() {
	for i, change := range c.Changes {
		disturbed := slices.ContainsFunc(c.Faults, func(f Fault) bool { return f.Overlaps(change.Span) })
		switch {
		case !change.Unforced || disturbed:
		case change.Op == ops.Promote:
			c.report(Roles, "the promotion at %v needed no force, although the primary was reachable", change.From)
		default:
			c.report(LastCopy, "the handover at %v deleted a transient message without consent", change.From)
		}
		if change.Op != ops.Follow && change.Op != ops.Handover {
			continue
		}
		passive := timeline.Span{From: change.To, To: timeline.Never}
		if i+1 < len(c.Changes) {
			passive.To = c.Changes[i+1].From
		}
		c.checkPassive(change, passive)
	}
}

// checkPassive checks that the standby of a change serves no client within a span. After a handover, the span
// begins as soon as the new primary has served one.
func (c *checker) checkPassive(change *Change, passive timeline.Span) {
	actions := c.clientActions()
	for _, a := range actions {
		if change.Op == ops.Handover && a.Side == change.Primary && a.From > change.From {
			passive.From = min(passive.From, a.To)
		}
	}
	for _, a := range actions {
		if a.Side != change.Primary && a.From > passive.From && a.To < passive.To {
			c.report(Roles, "side %d served a client at %v, after the %s at %v", a.Side, a.To, change.Op, change.From)
			return
		}
	}
}

func (c *checker) clientActions() (actions []Action) {
	for _, m := range c.Messages {
		actions = append(actions, m.Action)
	}
	for _, d := range c.Deliveries {
		actions = append(actions, d.Action)
	}
	for _, r := range c.Recreations {
		actions = append(actions, *r)
	}
	for _, w := range c.Writes {
		actions = append(actions, w.Action)
	}
	return actions
}
