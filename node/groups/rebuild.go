package groups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"warren/cluster/raftgroup"
	"warren/mq"
)

const (
	// rebuildInterval is how often a node with damaged metadata checks whether its peers can rebuild it.
	rebuildInterval = time.Second
	// LostReplicasHelp is the advice for a damaged replica that has no majority of peers to be rebuilt from.
	LostReplicasHelp = "start the nodes that have the other replicas; if they are permanently lost, restore this node's data directory from a copy"
)

// RebuildDamaged rebuilds each damaged local replica for which a majority of peers is available. Other
// damaged replicas are logged and left unchanged. It calls restart if the node must restart for that.
func (r *Replicas) RebuildDamaged(ctx context.Context, restart func()) {
	for _, group := range r.All() {
		id := mq.GroupID(group.ID())
		damage := r.Damage(id)
		if damage == nil {
			continue
		}
		if _, leading := group.LeadingTerm(); leading {
			continue // retried after TransferLeaderships has moved the leadership
		}
		if !r.scheduleRebuild(ctx, id, damage) {
			continue
		}
		if id == Metadata && errors.Is(damage, raftgroup.ErrDiverged) { // the disk and the process are sound
			r.slog.Warn("restarting the node to rebuild its metadata", "err", damage)
			restart()
			return
		}
		if id == Metadata {
			// Connected clients depend on this replica, so it cannot be emptied while the node runs.
			r.fatal(fmt.Errorf("the metadata on this node is damaged and will be rebuilt at the next start: %w", damage))
			return
		}
		r.closeForRebuild(ctx, group)
	}
	for id, damage := range r.DamagedUnopened() {
		if r.scheduleRebuild(ctx, id, damage) {
			r.mu.Lock()
			if f, ok := r.failures[id]; ok {
				f.retryAt = time.Time{} // the next Sync opens it
				r.failures[id] = f
			}
			r.mu.Unlock()
		}
	}
}

// DamagedUnopened returns the groups that cannot be opened because they are damaged.
func (r *Replicas) DamagedUnopened() map[mq.GroupID]error {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[mq.GroupID]error{}
	for id, f := range r.failures {
		if errors.Is(f.err, raftgroup.ErrDamaged) {
			out[id] = f.err
		}
	}
	return out
}

// scheduleRebuild marks a replica for rebuilding if its peers can rebuild it, and reports whether it did.
func (r *Replicas) scheduleRebuild(ctx context.Context, id mq.GroupID, damage error) bool {
	err := r.cluster.CanRebuild(ctx, uint64(id))
	if err == nil {
		var started bool
		if started, err = r.cluster.Rebuild(uint64(id), damage); started && err == nil {
			r.rebuilds.Add(1)
		}
	}
	r.mu.Lock()
	previousErr := r.rebuildErrs[id]
	r.rebuildErrs[id] = err
	if err == nil {
		delete(r.rebuildErrs, id)
	}
	r.mu.Unlock()
	if err != nil && (previousErr == nil || previousErr.Error() != err.Error()) {
		r.slog.Error("a damaged replica cannot be rebuilt yet", "group", uint64(id), "damage", damage, "err", err, "help", LostReplicasHelp)
	}
	return err == nil
}

// closeForRebuild closes a replica that is to be rebuilt. Sync reopens it and finds the rebuild marker.
func (r *Replicas) closeForRebuild(ctx context.Context, group *raftgroup.Group) {
	r.closeUnneededReplica(ctx, group)
	r.unregister(mq.GroupID(group.ID()))
}

// closeUnneededReplica closes a replica whose data is no longer needed. The group stays in r.openGroups until
// unregister is called, so that it is not reopened meanwhile.
func (r *Replicas) closeUnneededReplica(ctx context.Context, group *raftgroup.Group) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	id := mq.GroupID(group.ID())
	if s := r.broker.Shard(id); s != nil {
		s.StopWaiting() // a full disk may stay full
	}
	r.closeReplica(ctx, group)
	r.broker.RemoveShard(id)
}

func (r *Replicas) unregister(id mq.GroupID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.openGroups, id)
	delete(r.failures, id)
}

// Damage returns the damage that makes the local replica of a group unfit to lead, or nil.
func (r *Replicas) Damage(id mq.GroupID) error {
	group := r.Get(id)
	if group == nil {
		return nil
	}
	if group.Damaged() != nil {
		return group.Damaged()
	}
	var err error
	if s := r.broker.Shard(id); s != nil {
		err = s.Damaged()
	} else if id == Metadata {
		err = r.broker.Metadata().Damaged()
	}
	if err != nil {
		group.MarkDamaged(err)
	}
	return group.Damaged()
}

// CheckUsable returns an error if the local replica of a group is damaged or being rebuilt.
func (r *Replicas) CheckUsable(group *raftgroup.Group) error {
	if group.IsRebuilding() {
		return errors.New("this replica is being rebuilt from its peers")
	}
	id := mq.GroupID(group.ID())
	return r.AnnotateDamage(id, r.Damage(id))
}

// AnnotateDamage adds to err the reason why the damaged replica has not been rebuilt yet.
func (r *Replicas) AnnotateDamage(id mq.GroupID, err error) error {
	r.mu.Lock()
	rebuildErr := r.rebuildErrs[id]
	r.mu.Unlock()
	if err == nil || rebuildErr == nil {
		return err
	}
	return fmt.Errorf("%w; it cannot be rebuilt yet: %w; %s", err, rebuildErr, LostReplicasHelp)
}

// openMetadata opens the metadata group. If the replica is damaged, it waits until the peers can rebuild it.
func (r *Replicas) openMetadata(ctx context.Context, m metadataMachine, o raftgroup.Options) (*raftgroup.Group, error) {
	for {
		group, err := r.cluster.OpenGroup(uint64(Metadata), m, o)
		if !errors.Is(err, raftgroup.ErrDamaged) {
			return group, err
		}
		r.mu.Lock()
		changed := r.failures[Metadata].err == nil || r.failures[Metadata].err.Error() != err.Error()
		r.failures[Metadata] = openFailure{err: err}
		r.mu.Unlock()
		if changed {
			r.slog.Error("the metadata on this node is damaged", "err", err)
		}
		r.scheduleRebuild(ctx, Metadata, err)
		select {
		case <-time.After(rebuildInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
