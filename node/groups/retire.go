package groups

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
	"warren/node/peers"
)

const (
	// memberQueryTimeout is how long a group's leader may take to report its members.
	memberQueryTimeout = time.Second
	// recheckTimeout is how long a replica stays closed while the leader is queried again.
	recheckTimeout = 5 * time.Second
)

// Retire deletes the local replicas of groups that this node no longer belongs to. The metadata lists the
// desired members, but only a group's leader knows the actual ones. The leader is queried before the replica
// is closed, and again once the replica can no longer acknowledge entries. Without a clear response the
// replica is reopened.
func (r *Replicas) Retire(ctx context.Context) error {
	v := r.broker.View()
	if len(r.groupsToDelete()) == 0 && !slices.ContainsFunc(r.All(), func(g *raftgroup.Group) bool { return r.isUnassigned(v, mq.GroupID(g.ID())) }) {
		return nil
	}
	c, err := r.currentView(ctx)
	if err != nil {
		return err
	}
	return r.retireUnassigned(ctx, c)
}

// isUnassigned reports whether the metadata assigns a group only to other nodes. A group that this node is about to
// inherit does not count, so a volume that returns keeps its replicas, and their leaders compare the logs.
func (r *Replicas) isUnassigned(v *meta.View, id mq.GroupID) bool {
	rec := v.Group(id)
	if rec == nil || hasReplicaOn(*rec, r.cluster.ID()) {
		return false
	}
	return !slices.ContainsFunc(r.predecessors(v, r.cluster.ID()), func(node string) bool { return hasReplicaOn(*rec, node) })
}

func (r *Replicas) retireUnassigned(ctx context.Context, c meta.Current) error {
	for _, group := range r.All() {
		id := mq.GroupID(group.ID())
		if !r.isUnassigned(c.View(), id) || !r.isConfirmedNonMember(ctx, id) {
			continue
		}
		if err := group.SaveIfAhead(); err != nil {
			return err
		}
		r.closeUnneededReplica(ctx, group)
		deadline := time.Now().Add(recheckTimeout)
		for !r.isConfirmedNonMember(ctx, id) {
			if time.Now().After(deadline) || !await.For(ctx, memberQueryInterval) {
				r.unregister(id)
				r.tryOpen(id, time.Now())
				return ctx.Err()
			}
		}
		r.markForDeletion(id)
		r.unregister(id)
	}
	var errs []error // a deletion that fails on a full disk is retried in the next round
	for _, id := range r.groupsToDelete() {
		if rec := c.View().Group(id); rec == nil || !hasReplicaOn(*rec, r.cluster.ID()) {
			errs = append(errs, r.removeReplica(id))
		}
	}
	return errors.Join(errs...)
}

// memberQueryInterval is the delay between membership queries while a replica is closed.
const memberQueryInterval = 100 * time.Millisecond

func (r *Replicas) markForDeletion(id mq.GroupID) {
	r.mu.Lock()
	r.pendingDeletion[id] = true
	r.mu.Unlock()
}

func (r *Replicas) groupsToDelete() []mq.GroupID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.pendingDeletion))
}

// removeReplica deletes the files of a retired replica, unless it has been reopened.
func (r *Replicas) removeReplica(id mq.GroupID) error {
	r.mu.Lock()
	if !r.pendingDeletion[id] || r.busyGroups[id] {
		r.mu.Unlock()
		return nil
	}
	r.busyGroups[id] = true // it must not be opened during the removal
	r.mu.Unlock()
	err := r.deleteShardFiles(id)
	if err == nil {
		err = r.cluster.LeaveGroup(uint64(id))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.busyGroups, id)
	if err == nil {
		delete(r.pendingDeletion, id)
	}
	return err
}

// isConfirmedNonMember reports whether a group's leader confirms that this node is not a member.
func (r *Replicas) isConfirmedNonMember(ctx context.Context, id mq.GroupID) bool {
	leader, _, ok := r.broker.Leader(id)
	if !ok || string(leader) == r.cluster.ID() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, memberQueryTimeout)
	defer cancel()
	isOutside, _ := NonMemberCall.Send(ctx, rpc.To(r.cluster, string(leader)), uint64(id))
	return isOutside
}

// NonMemberCall is the request that OnNonMemberQuery handles.
var NonMemberCall = remote.New(peers.Outside, fields.Fixed64, fields.Bool)

// OnNonMemberQuery responds whether the caller is definitely not a member of a group that this node leads. It
// uses the latest committed configuration, which is up to date because a leader has applied the
// configurations of all earlier leaders.
func (r *Replicas) OnNonMemberQuery(_ context.Context, from string, gid uint64) (bool, error) {
	group := r.Get(mq.GroupID(gid))
	if group == nil {
		return false, nil
	}
	servers, index, err := group.Servers()
	if _, leads := group.LeadingTerm(); err != nil || !leads || !group.Lease() || index == 0 {
		return false, nil
	}
	for _, s := range servers {
		if s.ID == from {
			return false, nil
		}
	}
	return true, nil
}

func (r *Replicas) deleteShardFiles(id mq.GroupID) error {
	dir := r.cluster.GroupDir(uint64(id))
	if id.Streams() {
		return r.files.Remove(filepath.Join(dir, StreamsDir))
	}
	_, err := r.pager.Folder(filepath.Join(dir, SegmentsDir))
	return err
}
