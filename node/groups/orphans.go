package groups

import (
	"context"
	"errors"
	"slices"

	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
)

// RemoveOrphans saves and removes the local replicas of groups that the cluster does not have. A node has such
// replicas if the others have continued from disks that are older than those groups. They would never get a
// leader, and would bring their contents into the next groups of the same numbers.
func (r *Replicas) RemoveOrphans(ctx context.Context) error {
	defer r.broker.ForgetUnknownGroups() // also on the nodes that have no such replica
	candidates := unknownTo(r.broker.View(), r.All())
	if len(candidates) == 0 {
		return nil
	}
	c, err := r.currentView(ctx)
	if err != nil {
		return err
	}
	return r.removeOrphans(ctx, c, candidates)
}

// unknownTo keeps the groups that v does not list.
func unknownTo(v *meta.View, all []*raftgroup.Group) []*raftgroup.Group {
	return slices.DeleteFunc(all, func(g *raftgroup.Group) bool {
		id := mq.GroupID(g.ID())
		return id == Metadata || v.Group(id) != nil
	})
}

// removeOrphans is safe because the candidates were open before c was confirmed. A replica is created only for a
// group in the committed metadata, and no group is ever deleted, so c lists every one that is not an orphan.
func (r *Replicas) removeOrphans(ctx context.Context, c meta.Current, candidates []*raftgroup.Group) error {
	for _, group := range unknownTo(c.View(), candidates) {
		if err := r.cluster.SaveOrphan(group); err != nil {
			return err
		}
		id := mq.GroupID(group.ID())
		r.closeUnneededReplica(ctx, group)
		err := errors.Join(r.deleteShardFiles(id), r.cluster.EraseGroup(group.ID()))
		r.unregister(id)
		if err != nil {
			return err
		}
	}
	return nil
}
