package model

import (
	"cmp"
	"slices"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// markEvictions marks the purges that exceed a queue's entries: the smallest, and of those the oldest. It estimates
// their sizes from the publishes, so it suits only queues that have no other steps.
func (c *checker) markEvictions(queue string) {
	var purges []*removal
	sizes, previous := map[*removal]int{}, time.Duration(0)
	for _, r := range c.removals {
		if r.op == ops.Purge && r.queue == queue {
			purges, sizes[r] = append(purges, r), c.countPublishes(queue, span(previous, r.From))
			previous = r.From
		}
	}

	excess := len(purges) - ops.EntriesKept
	if excess <= 0 {
		return
	}

	all := span(purges[0].From, purges[len(purges)-1].To)
	isExact := !c.hasFault(all) && !slices.ContainsFunc(purges, func(r *removal) bool { return !r.takesAll || sizes[r] == 0 })
	slices.SortStableFunc(purges, func(a, b *removal) int { return cmp.Compare(sizes[a], sizes[b]) })

	for i, r := range purges {
		switch {
		case !isExact: // some of the small purges may have taken nothing, or the messages of two
			r.mayBeEvicted = sizes[r] <= max(1, sizes[purges[excess]])
		case i < excess:
			r.mayBeEvicted, r.evictedBy = true, all.To
		}
	}
}

func (c *checker) countPublishes(queue string, during timeline.Span) (n int) {
	for _, m := range c.Messages {
		if m.Queue == queue && during.From <= m.From && m.From < during.To {
			n++
		}
	}
	return n
}
