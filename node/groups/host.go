package groups

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"warren/broker"
	"warren/cluster"
	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
)

// host holds the node components that the types of this package share. Its methods change no state.
type host struct {
	cluster *cluster.Cluster
	broker  *broker.Broker
	slog    *slog.Logger
}

// currentView returns a View that the metadata leader has confirmed as current.
func (h host) currentView(ctx context.Context) (meta.Current, error) {
	ctx, cancel := context.WithTimeout(ctx, currentTimeout)
	defer cancel()
	return h.broker.Current(ctx)
}

// isAlive reports whether a node is this one, or is connected to it.
func (h host) isAlive(id string) bool {
	return id == h.cluster.ID() || slices.Contains(h.cluster.Peers(), id)
}

// placementNodes returns the members of the cluster, as this node sees them.
func (h host) placementNodes(v *meta.View) (out []placement.Node) {
	alive := map[string]bool{h.cluster.ID(): true}
	for _, id := range h.cluster.Peers() {
		alive[id] = true
	}
	for _, n := range v.Nodes() {
		out = append(out, placement.Node{
			ID: string(n.ID), Name: n.Name, Zone: v.Zone(n.ID), Alive: alive[string(n.ID)], Cordoned: v.InMaintenance(n.ID), Leaving: v.IsLeaving(n.ID),
		})
	}
	return out
}

// downIDs returns the members that are not connected to this node.
func (h host) downIDs(v *meta.View) (ids []string) {
	for _, n := range h.placementNodes(v) {
		if !n.Alive {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func (h host) placementGroups(v *meta.View) (out []placement.Group) {
	for _, rec := range v.Groups() {
		leader, _, _ := h.broker.Leader(rec.ID)
		out = append(out, placement.Group{ID: uint64(rec.ID), Replicas: IDs(rec.Replicas), Leader: string(leader), Streams: rec.ID.Streams()})
	}
	return out
}

// nodesWithLeaving returns the cluster members and marks those that must give up their replicas: nodes that
// an operator is removing, and replaceable nodes that have been down for longer than moveAfter.
func (h host) nodesWithLeaving(v *meta.View, moveAfter time.Duration) []placement.Node {
	nodes := h.placementNodes(v)
	lost := placement.ReplaceableNodes(nodes, h.placementGroups(v))
	for i, n := range nodes {
		if slices.Contains(lost, n.ID) && h.cluster.UnreachableFor(n.ID) > moveAfter {
			nodes[i].Leaving = true
		}
	}
	return nodes
}

func (h host) notInMaintenance(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return h.broker.View().InMaintenance(mq.NodeID(id)) })
}

// nodeNames returns the sorted names of the nodes. A former member is listed by its ID.
func (h host) nodeNames(ids []string) []string {
	names, v := slices.Clone(ids), h.broker.View()
	for i, id := range ids {
		if n := v.NodeByID(mq.NodeID(id)); n != nil {
			names[i] = n.Name
		}
	}
	slices.Sort(names)
	return names
}
