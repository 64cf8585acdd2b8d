package statistics

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// coverageCheck uses the cluster states reported by the responding nodes to determine which sums of their
// samples are complete.
type coverageCheck struct {
	view    *meta.View
	samples []nodeSample // the local node's is first
	ranges  *api.Ranges

	current         *tickCoverage
	byTick          map[int64]*tickCoverage
	uncoveredQueues map[string]int // number of queues that no sample currently covers, by vhost; "" is the whole cluster
}

// tickCoverage summarizes the cluster states of one tick.
type tickCoverage struct {
	gap           api.Gap // why a sum over all nodes is incomplete, or 0
	hasSample     []bool  // whether each node has a sample for the tick
	leaderIndexes map[mq.GroupID]int
	groups        []mq.GroupID // those that existed
	leaderMissing bool         // some group had no leader, or two, among the responding nodes
}

// noNode is used in place of an index into samples, for a node that did not respond, and for the leader of a
// group that has no leader or several.
const noNode = -1

func newCoverageCheck(v *meta.View, samples []nodeSample, r *api.Ranges) *coverageCheck {
	c := &coverageCheck{view: v, samples: samples, ranges: r, byTick: map[int64]*tickCoverage{}, uncoveredQueues: map[string]int{}}
	states := make([]*clusterState, len(samples))
	for i := range samples {
		states[i] = &samples[i].Coverage.Now
	}
	c.current = c.summarize(states, 0)
	c.countUncoveredQueues()
	return c
}

// countUncoveredQueues counts the queues whose leader or owner has not responded.
func (c *coverageCheck) countUncoveredQueues() {
	var groups []mq.GroupID
	for _, g := range c.view.Groups() {
		if c.current.leaderIndex(g.ID) == noNode {
			groups = append(groups, g.ID)
		}
	}
	for _, n := range c.view.Nodes() {
		if incarnation, running := c.view.Incarnation(n.ID); running && c.nodeIndex(string(n.ID)) == noNode {
			groups = append(groups, mq.LocalGroup(incarnation))
		}
	}
	for _, g := range groups {
		for q := range c.view.QueuesOf(g) {
			if q.Role == meta.ClientQueue {
				c.uncoveredQueues[""]++
				c.uncoveredQueues[q.VHost]++
			}
		}
	}
}

// nodeIndex returns the index of a node's response.
func (c *coverageCheck) nodeIndex(node string) int {
	return slices.IndexFunc(c.samples, func(s nodeSample) bool { return s.node == node })
}

func (c *coverageCheck) coverageAt(tick int64) *tickCoverage {
	if c.byTick[tick] == nil {
		states := make([]*clusterState, len(c.samples))
		for i, s := range c.samples {
			states[i] = s.Coverage.stateAt(tick)
		}
		c.byTick[tick] = c.summarize(states, tick)
	}
	return c.byTick[tick]
}

// summarize compares the nodes' cluster states, some of which may be nil. A sum over all nodes is complete if
// a majority was connected and every node that any state lists has a sample.
func (c *coverageCheck) summarize(states []*clusterState, tick int64) *tickCoverage {
	tc := &tickCoverage{hasSample: make([]bool, len(states)), leaderIndexes: map[mq.GroupID]int{}}
	var groups []mq.GroupID
	majority := false
	for i, r := range states {
		if r == nil {
			continue
		}
		tc.hasSample[i], majority, groups = true, majority || r.Majority, append(groups, r.Groups...)
		for _, g := range r.Led {
			if _, duplicate := tc.leaderIndexes[g]; duplicate {
				tc.leaderIndexes[g] = noNode
			} else {
				tc.leaderIndexes[g] = i
			}
		}
		for _, node := range r.Up {
			switch j := c.nodeIndex(node); {
			case j != noNode && states[j] != nil:
			case j != noNode && tick > c.samples[j].Coverage.Started: // the node was starting, or its sample is late
				tc.gap = max(tc.gap, api.NotSampled)
			default:
				tc.gap = api.NodeDown
			}
		}
	}
	if !slices.Contains(tc.hasSample, true) {
		tc.gap = api.NotSampled
	} else if !majority {
		tc.gap = api.NoMajority
	}
	tc.groups = groups
	tc.leaderMissing = slices.ContainsFunc(groups, func(g mq.GroupID) bool { return tc.leaderIndex(g) == noNode })
	return tc
}

// leaderIndex returns the index of the node that led a group.
func (tc *tickCoverage) leaderIndex(g mq.GroupID) int {
	if i, ok := tc.leaderIndexes[g]; ok {
		return i
	}
	return noNode
}

// leaderGap returns the reason why no node has a group's sample.
func (tc *tickCoverage) leaderGap(g mq.GroupID) api.Gap {
	if tc.gap != 0 {
		return tc.gap
	}
	if _, isLocal := g.Local(); !isLocal && !slices.Contains(tc.groups, g) {
		return api.NotSampled
	}
	return api.NoLeader
}

// gapSince returns the reason why the cluster-wide increase of a counter between an earlier tick and this one
// is unknown, or 0 if it is known.
func (tc *tickCoverage) gapSince(earlier *tickCoverage) api.Gap {
	gap := max(tc.gap, earlier.gap)
	if gap != 0 {
		return gap
	}
	for i, has := range tc.hasSample {
		if had := earlier.hasSample[i]; had && !has {
			return api.NodeDown
		} else if has && !had {
			gap = api.NotSampled // a node joined
		}
	}
	return gap
}

// leadersMoved reports whether a matching group changed its leader within the ticks that rates are computed
// from. Part of a change in queue length is then due to messages being counted by a different node.
func (c *coverageCheck) leadersMoved(match func(mq.GroupID) bool) bool {
	for _, s := range c.samples {
		for _, r := range []*clusterState{s.Coverage.stateAt(s.Coverage.Last), s.Coverage.stateAt(s.Coverage.Last - 1)} {
			if r != nil && slices.ContainsFunc(r.Groups, func(g mq.GroupID) bool {
				return match(g) && slices.Contains(r.Led, g) != slices.Contains(s.Coverage.Now.Led, g)
			}) {
				return true
			}
		}
	}
	return false
}
