package streamactive

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"warren/mq"
)

// roster is a leader's state for one term: the latest report of each node.
type roster struct {
	term      uint64
	termStart time.Time
	lastRank  uint64
	// allLeasesKnown is set once every lease granted by an earlier leader has been reported or has expired. Until
	// then, existing leases are renewed but no new ones are granted.
	allLeasesKnown bool
	leaseHolders   []mq.NodeID // the nodes that may hold a lease from an earlier leader; nil while unknown
	reports        map[mq.NodeID]report
}

type report struct {
	receivedAt time.Time
	consumers  []*Consumer
}

func newRoster(term uint64, termStart time.Time) *roster {
	return &roster{term: term, termStart: termStart, lastRank: term << 32, reports: map[mq.NodeID]report{}}
}

type groupKey struct {
	stream mq.QueueID
	name   string
}

func (c *Consumer) key() groupKey { return groupKey{c.Stream, c.Name} }

// group holds the members of a consumer group, sorted by rank (join order).
type group []*Consumer

// preferredMember returns the member that should be active.
func (g group) preferredMember() *Consumer {
	if index := g[0].Partition; index >= 0 {
		return g[index%len(g)]
	}
	return g[max(slices.IndexFunc(g, (*Consumer).Active), 0)]
}

// mayBeActive reports whether a member may be active now. A waiting member becomes active only when all
// members are waiting.
func (r *roster) mayBeActive(g group, c *Consumer) bool {
	if c.phase == phaseActive {
		return !r.allLeasesKnown || g.preferredMember() == c
	}
	return r.allLeasesKnown && g.preferredMember() == c && !slices.ContainsFunc(g, func(m *Consumer) bool { return m.phase != phaseWaiting })
}

func (r *roster) groups() map[groupKey]group {
	groups := map[groupKey]group{}
	for _, n := range r.reports {
		for _, c := range n.consumers {
			if c.rank != 0 {
				groups[c.key()] = append(groups[c.key()], c)
			}
		}
	}
	for _, g := range groups {
		slices.SortFunc(g, func(a, b *Consumer) int { return cmp.Compare(a.rank, b.rank) })
	}
	return groups
}

func (r *roster) dropExpiredReports(now time.Time, isDead func(mq.NodeID) bool) {
	maps.DeleteFunc(r.reports, func(id mq.NodeID, n report) bool { return now.Sub(n.receivedAt) > leaseWithMargin || isDead(id) })
}

// unreportedNodes returns the nodes that may hold a lease from an earlier leader and have not reported yet.
// complete is true if it is certain that no unreported lease exists.
func (r *roster) unreportedNodes(now time.Time) (nodes []mq.NodeID, complete bool) {
	if r.allLeasesKnown || now.Sub(r.termStart) > leaseWithMargin {
		return nil, true
	}
	nodes = slices.DeleteFunc(slices.Clone(r.leaseHolders), func(id mq.NodeID) bool { _, reported := r.reports[id]; return reported })
	return nodes, r.leaseHolders != nil && len(nodes) == 0
}

// handleReport records a node's report. It returns a verdict for each consumer, and the other nodes that should
// report now.
func (r *roster) handleReport(from mq.NodeID, consumers []*Consumer, now time.Time, isDead func(mq.NodeID) bool) (verdicts []verdict, toWake []mq.NodeID) {
	r.dropExpiredReports(now, isDead)
	r.reports[from] = report{now, consumers}
	toWake, r.allLeasesKnown = r.unreportedNodes(now)
	groups := r.groups()
	for _, c := range consumers {
		if g := groups[c.key()]; c.rank == 0 && (g == nil || g[0].Partition == c.Partition) {
			r.lastRank++
			c.rank, groups[c.key()] = r.lastRank, append(g, c)
		}
	}
	for _, c := range consumers {
		granted := c.rank != 0 && r.mayBeActive(groups[c.key()], c)
		if granted {
			c.phase = phaseActive
		} else if c.phase == phaseActive {
			c.phase = phaseStopping
		}
		verdicts = append(verdicts, verdict{c.rank, granted})
	}
	needsUpdate := func(c *Consumer) bool { return c.rank != 0 && r.mayBeActive(groups[c.key()], c) != c.Active() }
	for id, n := range r.reports {
		if id != from && slices.ContainsFunc(n.consumers, needsUpdate) {
			toWake = append(toWake, id)
		}
	}
	return verdicts, toWake
}
