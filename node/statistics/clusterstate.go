package statistics

import (
	"maps"
	"slices"
	"sort"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// statesMax is the number of cluster states that a node keeps. Samples that are older than the oldest state
// are reported as gaps.
const statesMax = 512

// clusterState is one node's view of the cluster, from a sampling tick until the next recorded state.
type clusterState struct {
	From     int64        `json:"t"`
	Up       []string     `json:"u,omitempty"` // the reachable members, including the node; empty if it took no sample
	Majority bool         `json:"m,omitempty"` // Up is a majority of the members
	Groups   []mq.GroupID `json:"g,omitempty"` // the replicated groups that had queues or a leader
	Led      []mq.GroupID `json:"l,omitempty"` // the groups that the node led, whose queues its samples include

	terms map[mq.GroupID]uint64 // the term of each group in Led
}

// coverage describes which nodes and groups a nodeSample accounts for.
type coverage struct {
	Now  clusterState   `json:"n"`
	Past []clusterState `json:"p,omitempty"` // oldest first
	Last int64          `json:"t"`           // the latest tick
	// Started is the latest tick before the node's process started.
	Started int64 `json:"s"`
}

func (s *Sampler) currentState() clusterState {
	v := s.src.Broker.View()
	cs := clusterState{terms: s.ledTerms()}
	cs.Led = slices.Sorted(maps.Keys(cs.terms))
	connected, members := s.src.Peers(), v.Nodes()
	for _, n := range members {
		if id := string(n.ID); id == s.src.Node || slices.Contains(connected, id) {
			cs.Up = append(cs.Up, id)
		}
	}
	cs.Majority = len(cs.Up) > len(members)/2
	for _, g := range v.Groups() {
		_, _, known := s.src.Broker.Leader(g.ID)
		if known || hasQueues(v, g.ID) {
			cs.Groups = append(cs.Groups, g.ID)
		}
	}
	return cs
}

func hasQueues(v *meta.View, g mq.GroupID) bool {
	for range v.QueuesOf(g) {
		return true
	}
	return false
}

// ledTerms returns the term of each replicated group that this node leads.
func (s *Sampler) ledTerms() map[mq.GroupID]uint64 {
	terms := map[mq.GroupID]uint64{}
	for _, g := range s.src.Broker.View().Groups() {
		if replica := s.src.Broker.Shard(g.ID); replica != nil {
			if term, leads := replica.Leading(); leads {
				terms[g.ID] = term
			}
		}
	}
	return terms
}

// dropEndedTerms removes from Led the groups whose term has ended since the state was captured, because
// values read since then may not include the queues of those groups.
func (cs *clusterState) dropEndedTerms(terms map[mq.GroupID]uint64) {
	cs.Led = slices.DeleteFunc(cs.Led, func(g mq.GroupID) bool { return terms[g] != cs.terms[g] })
}

func (cs *clusterState) equal(o *clusterState) bool {
	return cs.Majority == o.Majority && slices.Equal(cs.Up, o.Up) && slices.Equal(cs.Groups, o.Groups) && slices.Equal(cs.Led, o.Led) &&
		maps.Equal(cs.terms, o.terms)
}

// recordState records the current tick's cluster state, and an empty state for ticks skipped since
// previousTick.
func (s *Sampler) recordState(previousTick int64, state clusterState) {
	if n := len(s.states); n > 0 && s.tick <= s.states[n-1].From {
		return // the clock was set back
	}
	if len(s.states) > 0 && s.tick > previousTick+1 {
		s.states = append(s.states, clusterState{From: max(previousTick, s.states[len(s.states)-1].From) + 1})
	}
	if n := len(s.states); n == 0 || !s.states[n-1].equal(&state) {
		state.From = s.tick
		s.states = append(s.states, state)
	}
	s.states = slices.Delete(s.states, 0, max(0, len(s.states)-statesMax))
}

// coverageFor returns the cluster states needed for the ranges of a request and for the current rates.
func (s *Sampler) coverageFor(r *api.Ranges) *coverage {
	now := s.currentState()
	from, _ := firstTickOf(r)

	s.mu.Lock()
	defer s.mu.Unlock()
	past := s.states[max(0, indexAt(s.states, min(from, s.tick-1))):]
	return &coverage{Now: now, Past: slices.Clone(past), Last: s.tick, Started: s.startTick()}
}

// indexAt returns the index of the state in effect at a tick, or -1.
func indexAt(all []clusterState, tick int64) int {
	return sort.Search(len(all), func(i int) bool { return all[i].From > tick }) - 1
}

// stateAt returns the state at a tick, or nil if the node has no sample for that tick.
func (c *coverage) stateAt(tick int64) *clusterState {
	i := indexAt(c.Past, tick)
	if i < 0 || tick > c.Last || len(c.Past[i].Up) == 0 {
		return nil
	}
	return &c.Past[i]
}
