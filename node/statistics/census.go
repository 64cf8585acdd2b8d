package statistics

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// coverageCheck determines from the rosters of the nodes that responded which sums of their shares are complete.
type coverageCheck struct {
	view    *meta.View
	samples []nodeSample // this node's first
	ranges  *api.Ranges

	now     *tickCoverage
	byTick  map[int64]*tickCoverage // by tick
	unknown map[string]int          // by vhost, the queues that no share has now; "" is the cluster
}

// tickCoverage summarises the rosters of one tick.
type tickCoverage struct {
	gap           api.Gap // of a sum over the nodes
	present       []bool  // for each share: it has a sample
	leaders       map[mq.GroupID]int
	leaderMissing bool // a group had no leader among the shares, or two
}

// noNode is the index of a missing share, and of the leader of a group without exactly one.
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

// summarize compares the rosters of the shares, of which some may be nil. A sum over the nodes is complete
// if a majority was connected, and every node that any roster lists has a sample.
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
			case j != noNode && tick > c.samples[j].Coverage.Started: // it was starting, or is late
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

// leader returns the index of the share that led a group.
func (m *tickCoverage) leader(g mq.GroupID) int {
	if i, ok := m.leaders[g]; ok {
		return i
	}
	return noNode
}

// leaderGap is the reason why no share has a group's sample.
func (m *tickCoverage) leaderGap() api.Gap {
	if m.gap != 0 {
		return m.gap
	}
	return api.NoLeader
}

// gapSince is the gap of a counter's rise over all nodes, from an earlier moment to m.
func (m *tickCoverage) gapSince(earlier *tickCoverage) api.Gap {
	gap := max(m.gap, earlier.gap)
	if gap == 0 && !slices.Equal(m.present, earlier.present) {
		return api.NotSampled // a node joined
	}
	return gap
}

// leadersMoved reports whether one of the selected groups changed its leader within the ticks that
// rates are taken from. The change of a length is then partly the handover of messages between nodes.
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
