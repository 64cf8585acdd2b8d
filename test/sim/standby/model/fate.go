package model

import (
	"time"

	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

// fate says whether an action has taken effect in the past of the last primary.
type fate int

const (
	discarded fate = iota
	uncertain
	kept
)

// fork is a promotion, after which the old primary's actions are discarded until it follows the new one.
type fork struct {
	oldPrimary int
	instant    timeline.Span // contains the instant whose state the new primary has
	rejoined   time.Duration
}

func (f fork) concerns(a Action) bool { return a.Side == f.oldPrimary && a.From < f.rejoined }

func (c *checker) findForks() {
	for i, change := range c.Changes {
		if change.Op != ops.Promote {
			continue
		}
		f := fork{
			oldPrimary: 1 - change.Primary,
			instant:    timeline.Span{From: change.Point - c.clockLead(change.Primary), To: change.To},
			rejoined:   timeline.Never,
		}
		if i+1 < len(c.Changes) {
			f.rejoined = c.Changes[i+1].To
		}
		// A message that reached the new primary proves that the instant is not before its publication.
		for _, d := range c.Deliveries {
			m := d.Message
			if f.concerns(m.Action) && !f.concerns(d.Action) && m.From <= change.To {
				f.instant.From = max(f.instant.From, m.From)
			}
		}
		c.forks = append(c.forks, f)
	}
}

// clockLead returns how far a clock of a side may have been ahead.
func (c *checker) clockLead(side int) (lead time.Duration) {
	for _, f := range c.Faults {
		if f.Side == side {
			lead += max(0, f.ClockShift)
		}
	}
	return lead
}

func (c *checker) fateOf(a Action) fate {
	result := kept
	if a.To == timeline.Never {
		result = uncertain
	}
	for _, f := range c.forks {
		switch {
		case !f.concerns(a):
		case a.From > f.instant.To:
			return discarded
		case a.To >= f.instant.From:
			result = uncertain
		}
	}
	return result
}
