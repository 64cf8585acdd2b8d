package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
	"warren/node/peers"
)

// Dependable asks a group's leader for its voters, and returns them with those that can keep the group going:
// they replicate, are whole, and have applied nearly all that is committed. Without a leader there are none.
// A node that is leaving the cluster is not one of them: it can lose its vote at any moment, without a successor.
func (r *Replicas) Dependable(ctx context.Context, c meta.Current, id mq.GroupID) (voters, reliable []string) {
	voters, replicating, err := r.cluster.Replicating(ctx, uint64(id), r.leader(id))
	if err != nil {
		return nil, nil
	}
	others := slices.DeleteFunc(replicating, func(node string) bool { return node == r.cluster.ID() || c.View().Leaves(mq.NodeID(node)) })
	return voters, filterParallel(others, func(node string) bool { return r.CaughtUp(ctx, id, node) })
}

// CaughtUp reports whether another node's replica of a group is whole and has what is committed. Only a node
// that has the group, and hears from its leader, can tell.
func (r *Replicas) CaughtUp(ctx context.Context, id mq.GroupID, node string) bool {
	group := r.Get(id)
	if group == nil || group.CommitIndex() == 0 {
		return false
	}
	_, _, hasLeader := group.Leader()
	return hasLeader && r.caughtUp(ctx, group, node)
}

// caughtUp asks a member whether it has applied what is committed by now, but
// for a few entries. What is committed meanwhile does not count: in a busy group
// the answer would depend on how far away the member is.
func (r *Replicas) caughtUp(ctx context.Context, group *raftgroup.Group, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout/2)
	defer cancel()
	committed := group.CommitIndex()
	applied, err := r.fetchAppliedIndex(ctx, id, group.ID())
	return err == nil && applied+CatchUpEntries >= committed
}

// IsRemoved reports whether a node's removal is complete: the metadata have forgotten it, and a committed
// configuration of their group has taken its vote. Between those two steps, the node must keep running and stay
// connected: of two nodes, neither can be elected alone. Any View will do, because no removal is undone.
func (r *Replicas) IsRemoved(id mq.NodeID) bool {
	group := r.Get(Metadata)
	if group == nil || !r.broker.View().IsForgotten(id) {
		return false
	}
	servers, _, err := group.Servers()
	return err == nil && !slices.Contains(servers, raftgroup.Server{ID: string(id), Voter: true})
}

// CanDoWithout is nil if a group goes on once a node is no member of it any more: a majority of those who stay is
// whole, and has what is committed. Any node can tell, also one without the group.
func (r *Replicas) CanDoWithout(ctx context.Context, id mq.GroupID, node string) error {
	if err := r.cluster.CanDoWithout(ctx, uint64(id), node); err != nil {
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

// isHealthy reports whether a node's replica of a group may lead it, this node's included.
func (r *Replicas) isHealthy(ctx context.Context, id string, group uint64) bool {
	if id != r.cluster.ID() {
		return r.cluster.Whole(ctx, id, group)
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

// OnApplied answers how far a group's log is applied here, unless this node stops: the caller might
// transfer a leadership to it.
func (r *Replicas) OnApplied(_ context.Context, _ string, req []byte) ([]byte, error) {
	if len(req) != 8 {
		return nil, peers.ErrMalformed
	}
	group := r.Get(mq.GroupID(binary.BigEndian.Uint64(req)))
	if r.stopping.Load() {
		return nil, errors.New("this node is shutting down")
	}
	if group == nil || group.IsClosing() { // it may be on its way out, with all that it has applied
		return nil, errors.New("this node has no replica of the group")
	}
	if err := r.Unfit(group); err != nil {
		return nil, fmt.Errorf("group %d: %w", group.ID(), err)
	}
	return binary.BigEndian.AppendUint64(nil, group.AppliedIndex()), nil
}

func (r *Replicas) fetchAppliedIndex(ctx context.Context, id string, gid uint64) (uint64, error) {
	b, err := r.cluster.Call(ctx, id, peers.Applied, binary.BigEndian.AppendUint64(nil, gid))
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, peers.ErrMalformed
	}
	return binary.BigEndian.Uint64(b), nil
}
