package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/cluster/placement"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
)

// Wishes are what an operator says about groups and their replicas.
type Wishes struct {
	// MoveAfter is how long a node has to be down for its replicas to be given to others.
	MoveAfter time.Duration
	// Groups is how many there are; 0 has them grow with the cluster.
	Groups int
}

// Place changes who should replicate a group, or adds one: one change at a time, decided by the
// metadata leader, and carried out by the group's.
func (k *Keeper) Place(ctx context.Context, w Wishes) error {
	return k.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		v := c.View()
		if ops := v.DropForgotten(); len(ops) > 0 {
			k.slog.Info("taking removed nodes out of the members and groups", "changes", len(ops))
			return ops, nil
		}
		for _, m := range placement.Plan(k.leaving(v, w.MoveAfter), k.placed(v), replication) {
			if m.Kind == placement.Transfer {
				continue // each group's leader looks after that itself
			}
			if m.From != "" {
				if may, err := k.mayMove(ctx, v, m); !may {
					return nil, err
				}
			}
			k.slog.Info("replicas of a group change", "group", m.Group, "replicas", m.Replicas)
			return []meta.Op{meta.GroupSet{ID: mq.GroupID(m.Group), Replicas: nodeIDs(m.Replicas)}}, nil
		}
		return k.add(ctx, v, w), nil
	})
}

// mayMove reports whether a replica may go: all earlier changes have come true, and the group can
// spare this one. So one group moves at a time, and none while another is short of a replica.
func (k *Keeper) mayMove(ctx context.Context, v *meta.View, m placement.Move) (bool, error) {
	if v.Level() < meta.LevelPlaces {
		return false, nil // older nodes keep what they should give up
	}
	for _, g := range v.Groups() {
		leader, _, _ := k.broker.Leader(g.ID)
		voters, err := k.cluster.Voters(ctx, uint64(g.ID), string(leader))
		if err != nil {
			return false, fmt.Errorf("move a replica of group %d: who votes in group %d: %w", m.Group, g.ID, err)
		}
		if !settled(voters, IDs(g.Replicas), m.From) {
			return false, k.stall.note(g.ID, k.names(voters), k.names(IDs(g.Replicas)), time.Now())
		}
	}
	k.stall = stall{}
	if err := k.canSpare(ctx, m); err != nil {
		return false, fmt.Errorf("move a replica of group %d off node %s: %w", m.Group, m.From, err)
	}
	return true, nil
}

// canSpare is nil if a group goes on while a replica of it moves. One on a node that is down does nothing for the group
// already, and stays a member until another one votes and has all that the leader has. So a whole leader is enough,
// and a replica that is damaged can be rebuilt once there is another whole one.
func (k *Keeper) canSpare(ctx context.Context, m placement.Move) error {
	if m.From == k.cluster.ID() || slices.Contains(k.cluster.Peers(), m.From) {
		return k.cluster.CanDoWithout(ctx, m.Group, m.From)
	}
	if leader, _, _ := k.broker.Leader(mq.GroupID(m.Group)); !k.whole(ctx, string(leader), m.Group) {
		return errors.New("no node with a whole replica leads the group")
	}
	return nil
}

// whole reports whether a node's replica of a group may lead it, this node's included.
func (k *Keeper) whole(ctx context.Context, id string, group uint64) bool {
	if id != k.cluster.ID() {
		return k.cluster.Whole(ctx, id, group)
	}
	g := k.Get(mq.GroupID(group))
	if g == nil {
		return false
	}
	r, err := g.Report()
	return err == nil && r.Healthy
}

// settled reports whether those vote who should, and nobody else. One that goes may have been lost on its
// way into the group: whom it was to relieve votes instead of it.
func settled(voters, replicas []string, goes string) bool {
	missing, more := 0, 0
	for _, id := range replicas {
		if !slices.Contains(voters, id) {
			if id != goes {
				return false
			}
			missing++
		}
	}
	for _, id := range voters {
		if !slices.Contains(replicas, id) {
			more++
		}
	}
	return more <= missing
}

// groupsForNode is how many groups there are for each node, at least and up to groupsOwnMax: then each
// node leads some, and can hand over one without handing over all.
const (
	groupsForNode = 2
	groupsOwnMax  = 64
)

// add returns the operations that begin another group if the cluster has grown. Its first members are in the metadata, so that
// they all begin with the same ones; as when a cluster is founded, whoever has begun once does not do
// it again, and who comes later waits for the leader. That is why the metadata say when all have begun.
func (k *Keeper) add(ctx context.Context, v *meta.View, w Wishes) []meta.Op {
	nodes := k.nodes(v)
	if v.Level() < meta.LevelPlaces || slices.ContainsFunc(nodes, func(n placement.Node) bool { return !n.Alive || n.Resting }) {
		return nil
	}
	last := mq.GroupID(0)
	for _, g := range v.Groups() {
		last = max(last, g.ID)
		if first, _ := v.FirstMembers(g.ID); len(first) > 0 {
			if slices.ContainsFunc(first, func(n mq.NodeID) bool { // whose replica has moved never begins
				return slices.Contains(g.Replicas, n) && !k.cluster.HasBegun(ctx, string(n), uint64(g.ID))
			}) {
				return nil
			}
			return []meta.Op{meta.GroupBegun(g.ID)}
		}
	}
	if w.Groups > 0 || len(v.Groups()) >= min(groupsForNode*len(nodes), groupsOwnMax) {
		return nil
	}
	first := nodeIDs(placement.First(nodes, k.placed(v), replication))
	k.slog.Info("adding a group", "group", last+1, "replicas", first)
	return meta.AddGroup(last+1, first)
}

// leaving are the members of the cluster, and which of them are to give up their replicas: one that
// has been down for a while, unless another one with replicas is down, too; and those that an operator takes out.
func (k *Keeper) leaving(v *meta.View, after time.Duration) []placement.Node {
	nodes := k.nodes(v)
	lost := placement.Lost(nodes, k.placed(v))
	for i, n := range nodes {
		if slices.Contains(lost, n.ID) && k.cluster.Silence(n.ID) > after {
			nodes[i].Leaves = true
		}
	}
	return nodes
}

// Nodes are the members of the cluster, as this node sees them.
func (k *Keeper) Nodes() []placement.Node { return k.nodes(k.broker.View()) }

func (k *Keeper) nodes(v *meta.View) (out []placement.Node) {
	alive := map[string]bool{k.cluster.ID(): true}
	for _, id := range k.cluster.Peers() {
		alive[id] = true
	}
	for _, n := range v.Nodes() {
		out = append(out, placement.Node{ID: string(n.ID), Alive: alive[string(n.ID)], Resting: v.InMaintenance(n.ID), Leaves: v.Leaves(n.ID)})
	}
	return out
}

// Awaited are the nodes that one which leaves has to wait for: they are down or in maintenance.
func (k *Keeper) Awaited(leaves string) []string {
	v := k.broker.View()
	return placement.Awaited(k.nodes(v), k.placed(v), leaves)
}

func (k *Keeper) placed(v *meta.View) (out []placement.Group) {
	for _, rec := range v.Groups() {
		leader, _, _ := k.broker.Leader(rec.ID)
		out = append(out, placement.Group{ID: uint64(rec.ID), Replicas: IDs(rec.Replicas), Leader: string(leader)})
	}
	return out
}

// Resting reports whether a node is in maintenance, and should lead nothing.
func (k *Keeper) Resting(id string) bool { return k.broker.View().InMaintenance(mq.NodeID(id)) }

// awake are those of some nodes that are not in maintenance.
func (k *Keeper) awake(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), k.Resting)
}

// MeetMembers has this node look for all other members. One that it has never met would never be missed.
func (k *Keeper) MeetMembers() {
	for _, n := range k.broker.View().Nodes() {
		k.cluster.Meet(string(n.ID))
	}
}

// DropForgotten ends what this node keeps up for nodes that were removed. One that votes on the metadata stays
// within reach until that is over: of two nodes, neither could remove the other without it. Any View will do:
// a node that was removed never becomes a member again.
func (k *Keeper) DropForgotten() {
	members, _, err := k.Get(Metadata).Servers()
	for id := range k.broker.View().Forgotten() {
		votes := slices.Contains(members, raftgroup.Server{ID: string(id), Voter: true})
		if err == nil && !votes && !k.cluster.HasForgotten(string(id)) {
			k.cluster.Forget(string(id))
		}
	}
}
