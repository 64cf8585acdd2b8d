package groups

import (
	"context"
	"slices"

	"warren/mq"
)

// Dependable asks a group's leader for its voters, and returns them with those that can keep the group going:
// they replicate, are whole, and have applied nearly all that is committed. Without a leader there are none.
func (k *Keeper) Dependable(ctx context.Context, id mq.GroupID) (voters, dependable []string) {
	voters, replicating, err := k.cluster.Replicating(ctx, uint64(id), k.leader(id))
	if err != nil {
		return nil, nil
	}
	others := slices.DeleteFunc(replicating, func(node string) bool { return node == k.cluster.ID() })
	return voters, those(others, func(node string) bool { return k.CaughtUp(ctx, id, node) })
}
