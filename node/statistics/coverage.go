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

	now     *tickCoverage
	byTick  map[int64]*tickCoverage
	unknown map[string]int // number of queues that no sample currently covers, by vhost; "" is the whole cluster
}

// tickCoverage summarizes the cluster states of one tick.
type tickCoverage struct {
	gap           api.Gap // why a sum over all nodes is incomplete, or 0
	present       []bool  // whether each node has a sample for the tick
	leaders       map[mq.GroupID]int
	leaderMissing bool // some group had no leader, or two, among the responding nodes
}

// noNode is used in place of an index into samples, for a node that did not respond, and for the leader of a
// group that has no leader or several.
const noNode = -1

func newCoverageCheck(v *meta.View, samples []nodeSample, r *api.Ranges) *coverageCheck {
	c := &coverageCheck{view: v, samples: samples, ranges: r, byTick: map[int64]*tickCoverage{}, unknown: map[string]int{}}
	states := make([]*clusterState, len(samples))
	for i := range samples {
		if samples[i].Coverage == nil {
			samples[i].Coverage = samples[0].Coverage.estimateFor(samples[i].node)
		}
		states[i] = &samples[i].Coverage.Now
	}
	c.now = c.summarize(states, 0)
	c.countUnknown()
	return c
}

// countUnknown counts the queues whose leader or owner has not responded.
func (c *coverageCheck) countUnknown() {
	var groups []mq.GroupID
	for _, g := range c.view.Groups() {
		if c.now.leader(g.ID) == noNode {
			groups = append(groups, g.ID)
		}
	}
	for _, n := range c.view.Nodes() {
		if incarnation, running := c.view.Incarnation(n.ID); running && c.indexOf(string(n.ID)) == noNode {
			groups = append(groups, mq.LocalGroup(incarnation))
		}
	}
	for _, g := range groups {
		for q := range c.view.QueuesOf(g) {
			if q.Role == meta.ClientQueue {
				c.unknown[""]++
				c.unknown[q.VHost]++
			}
		}
	}
}

func (c *coverageCheck) indexOf(node string) int {
	return slices.IndexFunc(c.samples, func(s nodeSample) bool { return s.node == node })
}

func (c *coverageCheck) at(tick int64) *tickCoverage {
	if c.byTick[tick] == nil {
		states := make([]*clusterState, len(c.samples))
		for i, s := range c.samples {
			states[i] = s.Coverage.at(tick)
		}
		c.byTick[tick] = c.summarize(states, tick)
	}
	return c.byTick[tick]
}

// summarize compares the nodes' cluster states, some of which may be nil. A sum over all nodes is complete if
// a majority was connected and every node that any state lists has a sample.
func (c *coverageCheck) summarize(states []*clusterState, tick int64) *tickCoverage {
	m := &tickCoverage{present: make([]bool, len(states)), leaders: map[mq.GroupID]int{}}
	var groups []mq.GroupID
	majority := false
	for i, r := range states {
		if r == nil {
			continue
		}
		m.present[i], majority, groups = true, majority || r.Majority, append(groups, r.Groups...)
		for _, g := range r.Led {
			if _, twice := m.leaders[g]; twice {
				m.leaders[g] = noNode
			} else {
				m.leaders[g] = i
			}
		}
		for _, node := range r.Up {
			switch j := c.indexOf(node); {
			case j != noNode && states[j] != nil:
			case j != noNode && tick > c.samples[j].Coverage.Started: // the node was starting, or its sample is late
				m.gap = max(m.gap, api.NotSampled)
			default:
				m.gap = api.NodeDown
			}
		}
	}
	if !slices.Contains(m.present, true) {
		m.gap = api.NotSampled
	} else if !majority {
		m.gap = api.NoMajority
	}
	m.leaderMissing = slices.ContainsFunc(groups, func(g mq.GroupID) bool { return m.leader(g) == noNode })
	return m
}

// leader returns the index of the node that led a group.
func (m *tickCoverage) leader(g mq.GroupID) int {
	if i, ok := m.leaders[g]; ok {
		return i
	}
	return noNode
}

// leaderGap returns the reason why no node has a group's sample.
func (m *tickCoverage) leaderGap() api.Gap {
	if m.gap != 0 {
		return m.gap
	}
	return api.NoLeader
}

// gapSince returns the reason why the cluster-wide increase of a counter between the tick earlier and the
// tick m is unknown, or 0 if it is known.
func (m *tickCoverage) gapSince(earlier *tickCoverage) api.Gap {
	gap := max(m.gap, earlier.gap)
	if gap == 0 && !slices.Equal(m.present, earlier.present) {
		return api.NotSampled // a node joined
	}
	return gap
}

// leadersMoved reports whether a matching group changed its leader within the ticks that rates are computed
// from. Part of a change in queue length is then due to messages being counted by a different node.
func (c *coverageCheck) leadersMoved(match func(mq.GroupID) bool) bool {
	for _, s := range c.samples {
		for _, r := range []*clusterState{s.Coverage.at(s.Coverage.Last), s.Coverage.at(s.Coverage.Last - 1)} {
			if r != nil && slices.ContainsFunc(r.Groups, func(g mq.GroupID) bool {
				return match(g) && slices.Contains(r.Led, g) != slices.Contains(s.Coverage.Now.Led, g)
			}) {
				return true
			}
		}
	}
	return false
}
