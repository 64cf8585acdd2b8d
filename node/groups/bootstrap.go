package groups

import (
	"cmp"
	"errors"
	"slices"

	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
)

// bootstrapMembers returns the initial members of a group if this node is one of them and has not
// bootstrapped the group before. Otherwise it returns nil, and the node receives the configuration from the
// group's leader or from its own log.
//
// The initial members of a cluster's original groups are computed from the cluster's initial members,
// unless InitialLayout recorded others. Those of a group that was added later are listed in the metadata. Until
// the local metadata contains the group, these cases cannot be distinguished, so the result is nil; see
// needsCreate.
func (r *Replicas) bootstrapMembers(v *meta.View, id mq.GroupID) []string {
	if v.Group(id) == nil {
		return nil
	}
	if initialMembers, added := v.InitialMembers(id); slices.Contains(initialMembers, mq.NodeID(r.cluster.ID())) {
		return IDs(initialMembers)
	} else if added {
		return nil
	}
	if r.hasBootstrapped() || id < 1 {
		return nil
	}
	initialMembers := IDs(v.BootstrapMembers(id))
	if len(initialMembers) == 0 {
		initialMembers = r.computedLayout(int(id))[id-1]
	}
	if !slices.Contains(initialMembers, r.cluster.ID()) {
		return nil
	}
	return initialMembers
}

// computedLayout returns the layout that every build computes from the cluster's initial members alone.
func (r *Replicas) computedLayout(count int) [][]string {
	return placement.Spread(r.formation.InitialMembers, count, meta.DefaultReplicaCount)
}

// InitialLayout returns the replicas of each group of a new cluster, and the operations that must precede its
// ClusterInit. A replicaCount of 0 selects the default for the number of initial members.
//
// The groups have all their replicas, in the right zones, from the start. If gossip does not show every
// initial member, they start with the computed layout, and the Placer corrects it.
func (r *Replicas) InitialLayout(c meta.Current, groupCount, replicaCount int) (layout [][]mq.NodeID, ops []meta.Op) {
	if replicaCount == 0 && len(r.formation.InitialMembers) >= meta.LargeReplicaCount {
		replicaCount = meta.LargeReplicaCount
	}
	if replicaCount = cmp.Or(replicaCount, meta.DefaultReplicaCount); replicaCount != meta.DefaultReplicaCount {
		ops = append(ops, meta.SetReplicaCount(replicaCount))
	}

	var nodes []placement.Node
	level := meta.LevelNewest
	for _, m := range r.cluster.Members() {
		if !slices.Contains(r.formation.InitialMembers, m.ID) {
			continue
		}
		nodes = append(nodes, placement.Node{ID: m.ID, Zone: m.Zone, Alive: true})
		level = min(level, m.Level)
		if m.Zone != "" {
			ops = append(ops, meta.SetZone(mq.NodeID(m.ID), m.Zone))
		}
	}

	// A member that gossip does not show may run the last release.
	knowsAll := len(nodes) == len(r.formation.InitialMembers)
	if !knowsAll || level < meta.LevelOldest {
		level = meta.LevelOldest
	}

	if len(ops) == 0 || !knowsAll {
		return toNodeIDs(r.computedLayout(groupCount)), append(c.View().PrepareCluster(level, nil), ops...)
	}
	layout = toNodeIDs(placement.Layout(nodes, groupCount, replicaCount))
	return layout, append(c.View().PrepareCluster(level, layout), ops...)
}

func toNodeIDs(layout [][]string) (out [][]mq.NodeID) {
	for _, replicas := range layout {
		out = append(out, nodeIDs(replicas))
	}
	return out
}

// ShouldInitialize reports whether the metadata leader must initialize the metadata of a new cluster. It
// fails on a node that is not an initial member, because only those know the initial configuration.
func (r *Replicas) ShouldInitialize(c meta.Current) (bool, error) {
	if c.View().Initialized() {
		return false, nil
	}
	if len(r.formation.InitialMembers) == 0 {
		return false, errors.New("this node is the leader of a cluster without metadata, but is not one of its initial nodes")
	}
	return true, nil
}
