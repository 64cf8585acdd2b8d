package groups

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// Dependable asks a group's leader for its voters, and returns them with those that can keep the group going:
// they replicate, are whole, and have applied nearly all that is committed. Without a leader there are none.
// A node that is leaving the cluster is not one of them: it can lose its vote at any moment, without a successor.
func (k *Keeper) Dependable(ctx context.Context, c meta.Current, id mq.GroupID) (voters, dependable []string) {
	voters, replicating, err := k.cluster.Replicating(ctx, uint64(id), k.leader(id))
	if err != nil {
		return nil, nil
	}
	others := slices.DeleteFunc(replicating, func(node string) bool { return node == k.cluster.ID() || c.View().Leaves(mq.NodeID(node)) })
	return voters, those(others, func(node string) bool { return k.CaughtUp(ctx, id, node) })
}
