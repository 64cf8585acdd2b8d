package groups

import (
	"context"
	"fmt"
	"slices"

	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
)

// AddStreamGroups creates the cluster's first stream groups, even while nodes are down. Several nodes may
// call it concurrently; see meta.StreamGroupAdd.
func (p *Placer) AddStreamGroups(ctx context.Context) error {
	c, err := p.broker.Current(ctx)
	if err != nil {
		return err
	}
	return p.addStreamGroups(ctx, c)
}

func (p *Placer) addStreamGroups(ctx context.Context, c meta.Current) error {
	v := c.View()
	if len(meta.StreamGroups(v)) > 0 {
		return nil
	}
	if err := p.replicas.Propose(ctx, p.missingStreamGroupOps(v, p.nodesWithUnregistered(v))...); err != nil {
		return fmt.Errorf("add the stream groups: %w", err)
	}
	return nil
}

// nodesWithUnregistered returns the cluster's members, including initial members that are not in the
// metadata's node list yet. If they were omitted, a stream declared during the cluster's first start would
// get fewer replicas than a queue.
func (p *Placer) nodesWithUnregistered(v *meta.View) []placement.Node {
	nodes := p.placementNodes(v)
	for _, g := range v.Groups() {
		for _, id := range IDs(g.Replicas) {
			if !v.IsForgotten(mq.NodeID(id)) && !slices.ContainsFunc(nodes, func(n placement.Node) bool { return n.ID == id }) {
				nodes = append(nodes, placement.Node{ID: id, Zone: v.Zone(mq.NodeID(id)), Alive: p.isAlive(id)})
			}
		}
	}
	return nodes
}

// missingStreamGroupOps returns the operations that add stream groups until there is one for each node.
func (p *Placer) missingStreamGroupOps(v *meta.View, nodes []placement.Node) (ops []meta.Op) {
	groups := p.placementGroups(v)
	for n := len(meta.StreamGroups(v)); n < min(len(nodes), autoGroupsMax); n++ {
		id, replicas := mq.FirstStreamGroup+mq.GroupID(n), placement.InitialReplicas(nodes, groups, true, v.ReplicaCount())
		p.slog.Info("adding a Raft group for streams", "group", id, "replicas", replicas)
		groups = append(groups, placement.Group{ID: uint64(id), Replicas: replicas, Streams: true})
		ops = append(ops, meta.StreamGroupAdd{ID: id, Replicas: nodeIDs(replicas)})
	}
	return ops
}
