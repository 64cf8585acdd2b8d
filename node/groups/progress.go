package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
	"warren/node/peers"
)

// ReliableVoters queries a group's leader for its voters. It also returns the other nodes that can keep the
// group available: they are replicating, healthy and nearly caught up. Without a leader both lists are empty.
// A node that is leaving the cluster, or that the group is about to drop, is not reliable, because it can lose
// its vote at any time without a replacement.
func (r *Replicas) ReliableVoters(ctx context.Context, c meta.Current, id mq.GroupID) (voters, reliable []string) {
	voters, replicating, err := r.cluster.ReplicatingVoters(ctx, uint64(id), r.leader(id))
	if err != nil {
		return nil, nil
	}
	rec := c.View().Group(id)
	isDropping := rec != nil && !slices.ContainsFunc(IDs(rec.Replicas), func(node string) bool { return !slices.Contains(voters, node) })
	others := slices.DeleteFunc(replicating, func(node string) bool {
		return node == r.cluster.ID() || c.View().IsLeaving(mq.NodeID(node)) || isDropping && !hasReplicaOn(*rec, node)
	})
	return voters, filterParallel(others, func(node string) bool { return r.CaughtUp(ctx, id, node) })
}

// CaughtUp reports whether another node's replica of a group is healthy and has the committed entries. It
// returns false unless this node has a replica of the group and knows its leader.
func (r *Replicas) CaughtUp(ctx context.Context, id mq.GroupID, node string) bool {
	group := r.Get(id)
	if group == nil || group.CommitIndex() == 0 {
		return false
	}
	_, _, hasLeader := group.Leader()
	return hasLeader && r.hasAppliedCommitted(ctx, group, node)
}

// hasAppliedCommitted reports whether a member has applied all but CatchUpEntries of the entries committed before the
// request. Entries committed during the request are ignored; otherwise the result for a busy group would
// depend on the member's network latency.
func (r *Replicas) hasAppliedCommitted(ctx context.Context, group *raftgroup.Group, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout/2)
	defer cancel()
	committed := group.CommitIndex()
	applied, err := r.fetchAppliedIndex(ctx, id, group.ID())
	return err == nil && applied+CatchUpEntries >= committed
}

// IsRemoved reports whether a node's removal is complete: the metadata marks it as forgotten, and it is not a
// voter in the committed configuration of the metadata group. Between those two steps the node must keep
// running and stay connected, because in a group of two voters the remaining node needs its vote. A stale
// View is safe, because a removal is never undone.
func (r *Replicas) IsRemoved(id mq.NodeID) bool {
	group := r.Get(Metadata)
	if group == nil || !r.broker.View().IsForgotten(id) {
		return false
	}
	servers, _, err := group.Servers()
	return err == nil && !slices.Contains(servers, raftgroup.Server{ID: string(id), Voter: true})
}

// CanRemove returns nil if a group stays available after a node is removed from it: a majority of the
// remaining voters is healthy and has the committed entries. It also works on a node without a replica of the
// group.
func (r *Replicas) CanRemove(ctx context.Context, id mq.GroupID, node string) error {
	if err := r.cluster.CanRemove(ctx, uint64(id), node); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	leader := r.leader(id)
	voters, err := r.cluster.Voters(ctx, uint64(id), leader)
	if err != nil {
		return err
	}
	committed, err := r.fetchAppliedIndex(ctx, leader, uint64(id))
	if err != nil {
		return err
	}
	remaining := slices.DeleteFunc(voters, func(v string) bool { return v == node })
	ready := filterParallel(remaining, func(v string) bool {
		applied, err := r.fetchAppliedIndex(ctx, v, uint64(id))
		return err == nil && applied+CatchUpEntries >= committed
	})
	if !isMajority(ready, remaining) {
		return fmt.Errorf("%d of the %d other nodes have caught up, but a majority is required", len(ready), len(remaining))
	}
	return nil
}

// LacksMajority reports whether too few voters of a queue or stream group are running to elect a leader. Its
// replicas have nothing to catch up with, and their nodes can serve the other groups. A node with an incarnation counts
// as running, because this node may not have connected to it yet.
func (r *Replicas) LacksMajority(v *meta.View, group *raftgroup.Group) bool {
	_, _, hasLeader := group.Leader()
	if hasLeader || group.ID() == uint64(Metadata) {
		return false
	}
	voters := VotersOf(group)
	running := slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
		_, hasIncarnation := v.Incarnation(mq.NodeID(id))
		return !hasIncarnation && !r.isAlive(id)
	})
	return len(voters) > 0 && !isMajority(running, voters)
}

// leader returns the last known leader of a group.
func (r *Replicas) leader(id mq.GroupID) string {
	if group := r.Get(id); group != nil {
		if leader, _, ok := group.Leader(); ok {
			return leader
		}
	}
	leader, _, _ := r.broker.Leader(id)
	return string(leader)
}

// isHealthy reports whether a node's replica of a group is fit to lead. The node may be the local one.
func (r *Replicas) isHealthy(ctx context.Context, id string, group uint64) bool {
	if id != r.cluster.ID() {
		return r.cluster.IsHealthy(ctx, id, group)
	}
	g := r.Get(mq.GroupID(group))
	if g == nil {
		return false
	}
	report, err := g.Report()
	return err == nil && report.Healthy
}

// Stop makes this node ineligible for leadership transfers.
func (r *Replicas) Stop() { r.stopping.Store(true) }

// AppliedCall returns the applied index of a group.
var AppliedCall = remote.New(peers.Applied, fields.Fixed64, fields.Fixed64)

// OnApplied handles an AppliedCall. It fails while this node is stopping, because
// the caller might transfer a leadership to it.
func (r *Replicas) OnApplied(_ context.Context, _ string, gid uint64) (uint64, error) {
	group := r.Get(mq.GroupID(gid))
	if r.stopping.Load() {
		return 0, errors.New("this node is shutting down")
	}
	if group == nil || group.IsClosing() { // a closing replica may be deleted, with everything that it has applied
		return 0, errors.New("this node has no replica of the group")
	}
	if err := r.CheckUsable(group); err != nil {
		return 0, fmt.Errorf("group %d: %w", group.ID(), err)
	}
	return group.AppliedIndex(), nil
}

func (r *Replicas) fetchAppliedIndex(ctx context.Context, id string, gid uint64) (uint64, error) {
	return AppliedCall.Send(ctx, rpc.To(r.cluster, id), gid)
}
