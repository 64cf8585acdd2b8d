package backup

import (
	"cmp"
	"context"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
)

// Inventory asks leaders what their queues have, so that a restore neither doubles nor drops messages.
type Inventory struct {
	Peers *peer.Peers
	View  func() *meta.View
}

// RestoredUpTo returns the last position that a queue has received from the source of a restore, or 0.
func (in Inventory) RestoredUpTo(ctx context.Context, q *meta.Queue, sourceID uint64) (mq.Seq, error) {
	return restoredCall.Send(ctx, in.to(q), restoredQuery{queue: q.ID, sourceID: sourceID})
}

// ListUndone lists some of the undone messages of a queue, from a seq on.
func (in Inventory) ListUndone(ctx context.Context, q *meta.Queue, from mq.Seq) (fork.UndonePage, error) {
	return undoneCall.Send(ctx, in.to(q), position{queue: q.ID, seq: from})
}

func (in Inventory) to(q *meta.Queue) remote.Route {
	return in.Peers.ToLeader(func() mq.GroupID { return cmp.Or(in.View().QueueByID(q.ID), q).Group })
}
