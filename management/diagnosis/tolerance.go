package diagnosis

import (
	"maps"
	"math"
	"slices"

	"warren/management/api"
)

// applySlack is how many committed entries a healthy replica may have yet to apply.
const applySlack = 4096

// Tolerance is how many more failures every Raft group survives, whichever nodes or zones fail.
type Tolerance struct {
	Nodes int  `json:"nodes"`
	Zones *int `json:"zones,omitempty"` // nil if no node has a zone
	// LowerBound is true if a running node did not respond. Its replicas are then counted as lost.
	LowerBound bool `json:"lower_bound,omitempty"`
	Phrase
}

// condition is the state of one voter of a group.
type condition uint8

const (
	healthy    condition = iota
	down                 // its node is unreachable
	unreported           // its node is connected, and did not respond
	damaged
	rebuilding
	lagging // it lacks committed entries, or is not open
)

// groupState is a Raft group according to the reports of its replicas.
type groupState struct {
	*api.Group
	voters map[string]condition // the actual voters, by node ID
	// progress is the report of the leader or, without one, of the most advanced replica.
	progress api.ReplicaProgress
}

func (g *groupState) majority() int { return len(g.voters)/2 + 1 }

// spare returns how many of the voters for which counts is true exceed the majority. It can be negative.
func (g *groupState) spare(counts func(id string, c condition) bool) int {
	n := -g.majority()
	for id, c := range g.voters {
		if counts(id, c) {
			n++
		}
	}
	return n
}

func isHealthy(_ string, c condition) bool { return c == healthy }

// hasMajority reports whether a majority of the voters is reachable.
func (g *groupState) hasMajority() bool {
	return g.spare(func(_ string, c condition) bool { return c != down }) >= 0
}

// groupStates returns the state of each group whose members are known.
func (s *State) groupStates() []groupState {
	if s.groups == nil {
		for i := range s.Groups {
			if g := s.newGroupState(&s.Groups[i]); len(g.voters) > 0 {
				s.groups = append(s.groups, g)
			}
		}
	}
	return s.groups
}

func (s *State) newGroupState(group *api.Group) groupState {
	g := groupState{Group: group, voters: map[string]condition{}}
	replicas := map[string]*api.GroupStats{} // by node ID
	var best *api.GroupStats
	var committed uint64 // an index that every healthy replica has
	for i := range s.Nodes {
		n := &s.Nodes[i]
		at := slices.IndexFunc(n.Stats.Groups, func(r api.GroupStats) bool { return r.Group == group.ID })
		if at < 0 {
			continue
		}
		r := &n.Stats.Groups[at]
		replicas[n.Stats.NodeID] = r
		for _, p := range n.Progress.Replicas {
			if p.Group != group.ID || len(p.Voters) == 0 {
				continue
			}
			committed = max(committed, p.EarlierCommit)
			if best == nil || isMoreCurrent(r, best) {
				best, g.progress = r, p
			}
		}
	}
	voters := g.progress.Voters
	if len(voters) == 0 {
		voters = group.Voters
	}
	if len(voters) == 0 { // no replica has reported its configuration
		voters = group.Replicas
	}
	for _, id := range voters {
		g.voters[id] = s.conditionOf(id, replicas[id], committed)
	}
	return g
}

// isMoreCurrent reports whether replica a knows its group's configuration better than b.
func isMoreCurrent(a, b *api.GroupStats) bool {
	if a.Leader != b.Leader {
		return a.Leader
	}
	return a.AppliedIndex > b.AppliedIndex
}

// conditionOf returns the condition of a voter. r is its node's report of the replica, or nil.
func (s *State) conditionOf(node string, r *api.GroupStats, committed uint64) condition {
	switch {
	case !s.isAlive(node):
		return down
	case s.nodeInfo(node) == nil:
		return unreported
	case r == nil:
		return lagging
	case r.Rebuilding:
		return rebuilding
	case r.Damaged:
		return damaged
	case r.LastIndex < committed || r.AppliedIndex+applySlack < committed:
		return lagging
	}
	return healthy
}

// tolerance returns how many more nodes, and how many more zones, may fail. Only healthy voters count.
func (s *State) tolerance() *Tolerance {
	t, zones, lost := &Tolerance{Nodes: math.MaxInt}, math.MaxInt, false
	for _, g := range s.groupStates() {
		t.Nodes, zones = min(t.Nodes, max(0, g.spare(isHealthy))), min(zones, s.spareZones(&g))
		t.LowerBound = t.LowerBound || slices.Contains(slices.Collect(maps.Values(g.voters)), unreported)
		lost = lost || !g.hasMajority()
	}
	if len(s.groupStates()) == 0 { // the cluster has not formed yet
		t.Nodes, zones = 0, 0
	}
	v := Values{"nodes": t.Nodes}
	if len(zoneSizes(s.Members)) > 0 {
		t.Zones, v["zones"] = &zones, zones
	}
	template := textToleratesNodes
	switch {
	case lost:
		template = textToleranceExceeded
	case t.LowerBound:
		template = textToleranceUnknown
	case t.Nodes == 0:
		template = textToleratesNothing
	case t.Zones != nil && zones == 0:
		template = textToleratesNoZone
	case t.Zones != nil:
		template = textToleratesZones
	}
	t.Phrase = newPhrase(template, v)
	return t
}

// spareZones returns how many zones a group can lose, if those with the most of its healthy voters fail first.
func (s *State) spareZones(g *groupState) (n int) {
	votersByZone := map[string]int{}
	for i := range s.Members {
		if c, votes := g.voters[s.Members[i].ID]; votes && c == healthy {
			votersByZone[failureDomain(&s.Members[i])]++
		}
	}
	spare := g.spare(isHealthy)
	for _, voters := range slices.Backward(slices.Sorted(maps.Values(votersByZone))) {
		if spare -= voters; spare < 0 {
			break
		}
		n++
	}
	return n
}

// failureDomain identifies the nodes that fail together. A node without a zone fails alone.
func failureDomain(m *api.Member) string {
	if m.Zone == "" {
		return "node " + m.ID
	}
	return "zone " + m.Zone
}
