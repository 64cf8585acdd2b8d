package groups

import (
	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
)

// mirroredGroupOps returns the operations that add groups which a standby needs because its primary has them.
// Like the first stream groups, they are added even while nodes are down.
func (p *Placer) mirroredGroupOps(v *meta.View, ids []mq.GroupID) (ops []meta.Op) {
	nodes, groups := p.nodesWithUnregistered(v), p.placementGroups(v)
	for _, id := range ids {
		replicas := placement.InitialReplicas(nodes, groups, id.Streams(), v.ReplicaCount())
		p.slog.Info("adding a Raft group that the primary has", "group", id, "replicas", replicas)
		groups = append(groups, placement.Group{ID: uint64(id), Replicas: replicas, Streams: id.Streams()})
		if id.Streams() {
			ops = append(ops, meta.StreamGroupAdd{ID: id, Replicas: nodeIDs(replicas)})
		} else {
			ops = append(ops, meta.AddGroup(id, nodeIDs(replicas))...)
		}
	}
	return ops
}
