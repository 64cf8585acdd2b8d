package groups

import (
	"slices"
	"sync"

	"warren/cluster/placement"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
)

// votersMin is the number of other voters that the metadata group needs before a lost node is demoted. With that
// many, the lost node's vote only raises the quorum. With fewer, the group may need that vote when the node
// returns.
const votersMin = 3

// membership holds a group's actual and desired members.
type membership struct {
	servers             []raftgroup.Server
	desiredIDs          []string
	selfID              string
	quota               placement.Quota // of voters
	zones               placement.Zones // nil except in the metadata group; the Placer considers zones for the others
	removeOnlyForgotten bool            // remove only the members that are in forgottenIDs
	forgottenIDs        []string        // permanently removed from the cluster
	reachableIDs        []string
	leavingIDs          []string            // being removed from the cluster by an operator
	lostIDs             []string            // unreachable for a long time, or replaced by a successor; must not vote
	predecessors        map[string][]string // by the ID of a nonvoter
}

func (ms *Members) newMembership(v *meta.View, cfg PlacementConfig, id uint64, servers []raftgroup.Server) membership {
	m := membership{servers: servers, selfID: ms.cluster.ID(), reachableIDs: ms.cluster.Peers(), forgottenIDs: IDs(slices.Collect(v.ForgottenNodes()))}
	m.predecessors = map[string][]string{}
	for _, s := range servers {
		if !s.Voter {
			m.predecessors[s.ID] = ms.predecessors(v, s.ID)
		}
	}
	if id == uint64(Metadata) {
		nodes, successors := ms.nodesWithLeaving(v, cfg.MoveAfter), ms.successors(v)
		for i, n := range nodes {
			nodes[i].Leaving = n.Leaving || successors[n.ID] != ""
		}
		m.setMetadataMembers(nodes)
		return m
	}
	if rec := v.Group(mq.GroupID(id)); rec != nil {
		m.desiredIDs = IDs(rec.Replicas)
	}
	size := max(len(m.desiredIDs), placement.QuotaOf(ms.placementNodes(v), v.ReplicaCount()).Size)
	m.quota = placement.Quota{Size: size, PerZone: size}
	for _, s := range servers {
		if node := mq.NodeID(s.ID); v.NodeByID(node) == nil || v.IsLeaving(node) {
			m.leavingIDs = append(m.leavingIDs, s.ID)
		}
	}
	return m
}

// setMetadataMembers makes all nodes desired members. The metadata group has up to mq.VotersMax voters whatever
// the number of replicas, so that it outlasts the other groups.
func (m *membership) setMetadataMembers(nodes []placement.Node) {
	m.removeOnlyForgotten = true // a joining node is a member before it is in the metadata
	var eligible []placement.Node
	for _, n := range nodes {
		m.desiredIDs = append(m.desiredIDs, n.ID)
		if n.Leaving && !n.Alive { // queue groups replace such a node instead
			m.lostIDs = append(m.lostIDs, n.ID)
		} else {
			eligible = append(eligible, placement.Node{ID: n.ID, Zone: n.Zone})
		}
	}
	m.quota, m.zones = placement.QuotaOf(eligible, mq.VotersMax), placement.ZonesOf(eligible)
}

// change is one step from a group's actual members toward its desired members.
type change struct {
	kind changeKind
	id   string
}

type changeKind uint8

const (
	changeNone changeKind = iota
	changeAdd
	changePromote
	changeDemote
	changeRemove
	changeLeave // transfer the leadership to a desired member, which then removes this node
)

// nextChange returns the next step. Lost nodes are demoted first. No node is removed before all desired
// members are voters. A leader that is not a desired member transfers its leadership instead of removing
// itself. A voter is kept while the remaining voters need it for a majority. A zone's surplus voters are demoted
// last, once other zones have replaced them. If desiredIDs is empty, nothing changes.
func (m *membership) nextChange(caughtUp func(id string) bool) change {
	voters := m.stayingVoters()
	isVoter := map[string]bool{}
	for _, s := range m.servers {
		isVoter[s.ID] = s.Voter
	}
	for _, id := range m.lostIDs {
		if isVoter[id] && len(voters) >= votersMin && m.canLoseVoter(id, caughtUp) {
			return change{changeDemote, id}
		}
	}
	awaitingCatchUp := false
	for _, id := range m.desiredIDs {
		voter, member := isVoter[id]
		switch {
		case slices.Contains(m.lostIDs, id):
		case !member:
			return change{changeAdd, id}
		case voter || !m.hasRoomForVoter(id):
		case caughtUp(id):
			return m.promotionStep(id, caughtUp)
		case !m.removeOnlyForgotten || slices.Contains(m.reachableIDs, id): // the metadata group does not wait for a node that is down
			awaitingCatchUp = true
		}
	}
	if awaitingCatchUp || len(m.desiredIDs) == 0 {
		return change{}
	}
	for _, s := range m.servers {
		if slices.Contains(m.desiredIDs, s.ID) || m.removeOnlyForgotten && !slices.Contains(m.forgottenIDs, s.ID) {
			continue
		}
		if s.ID != m.selfID {
			if s.Voter && (m.awaitsReplacement(s.ID) || !m.canLoseVoter(s.ID, caughtUp)) {
				continue
			}
			return change{changeRemove, s.ID}
		}
		if slices.ContainsFunc(m.desiredIDs, func(id string) bool { return isVoter[id] }) {
			return change{kind: changeLeave}
		}
	}
	id, ok := m.surplusVoter(voters)
	if ok && m.hasQuota() && m.canLoseVoter(id, caughtUp) {
		return change{changeDemote, id}
	}
	return change{}
}

// stayingVoters returns the voters that are desired and not lost.
func (m *membership) stayingVoters() (ids []string) {
	for _, s := range m.servers {
		if s.Voter && slices.Contains(m.desiredIDs, s.ID) && !slices.Contains(m.lostIDs, s.ID) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

func (m *membership) hasQuota() bool {
	return len(m.zones.Fill(nil, m.stayingVoters(), m.quota.PerZone)) >= m.quota.Size
}

// hasRoomForVoter reports whether the group, and the zone of a nonvoter, have fewer voters than their quota.
func (m *membership) hasRoomForVoter(id string) bool {
	return !m.hasQuota() && m.zones.Neighbors(id, m.stayingVoters()) < m.quota.PerZone
}

// promotionStep returns the next step toward a vote for a member that has caught up. Its predecessor loses its vote
// first. One machine would otherwise have two of four votes, and could stop the group by failing again. No entry is
// lost, because the demotion commits only when a majority of the remaining voters has the whole log.
func (m *membership) promotionStep(id string, caughtUp func(id string) bool) change {
	for _, s := range m.servers {
		if s.Voter && slices.Contains(m.predecessors[id], s.ID) && m.canLoseVoter(s.ID, caughtUp) {
			return change{changeDemote, s.ID}
		}
	}
	return change{changePromote, id}
}

// surplusVoter returns a voter, other than this node, of a zone that has too many. It returns none while a voter
// is down, or while a member is not in the metadata yet and may change the quota.
func (m *membership) surplusVoter(voters []string) (id string, ok bool) {
	for _, s := range m.servers {
		if !slices.Contains(m.desiredIDs, s.ID) || s.Voter && s.ID != m.selfID && !slices.Contains(m.reachableIDs, s.ID) {
			return "", false
		}
	}
	for _, id := range voters {
		if id != m.selfID && m.zones.Neighbors(id, voters) >= m.quota.PerZone {
			return id, true
		}
	}
	return "", false
}

// awaitsReplacement reports whether a working voter must stay because the group has too few desired members.
// That happens when its replacement is removed from the cluster during the move.
func (m *membership) awaitsReplacement(id string) bool {
	return len(m.desiredIDs) < m.quota.Size && slices.Contains(m.reachableIDs, id) && !slices.Contains(m.leavingIDs, id) && !slices.Contains(m.forgottenIDs, id)
}

// canLoseVoter reports whether a voter can be removed or demoted, which requires that a majority of the
// remaining voters has caught up. Otherwise the group could commit nothing until they catch up, and a single
// node would hold the committed entries meanwhile. A voter that is down and was removed from the cluster can
// always be dropped.
func (m *membership) canLoseVoter(id string, caughtUp func(id string) bool) bool {
	if slices.Contains(m.forgottenIDs, id) && !slices.Contains(m.reachableIDs, id) {
		return true
	}
	var remaining []string
	for _, s := range m.servers {
		if s.Voter && s.ID != id {
			remaining = append(remaining, s.ID)
		}
	}
	return isMajority(filterParallel(remaining, func(id string) bool { return id == m.selfID || caughtUp(id) }), remaining)
}

func isMajority(subset, all []string) bool { return len(subset) > len(all)/2 }

// filterParallel returns the nodes for which keep returns true. The calls run concurrently, so several hung
// nodes take no longer than one.
func filterParallel(ids []string, keep func(id string) bool) (out []string) {
	results := make([]bool, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { results[i] = keep(id) })
	}
	wg.Wait()
	for i, id := range ids {
		if results[i] {
			out = append(out, id)
		}
	}
	return out
}

// VotersOf returns the current voters of a group, which can lag behind the replicas in the metadata.
func VotersOf(g *raftgroup.Group) (ids []string) {
	servers, _, err := g.Servers()
	if err != nil {
		return nil
	}
	for _, s := range servers {
		if s.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
