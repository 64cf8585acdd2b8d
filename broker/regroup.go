package broker

import (
	"context"

	"warren/broker/admin/relocate"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// relocateHost is what a Regrouper asks of its node.
type relocateHost struct{ *Broker }

// Leads implements relocate.Host.
func (h relocateHost) Leads(g mq.GroupID) relocate.Shard {
	if s := h.Shard(g); s != nil && s.Leads() {
		return s
	}
	return nil
}

// Regroup takes a durable queue to another group while clients use it, and returns when it is
// there. After an error it is where it was, unless the answer was lost: then the View says.
func (b *Broker) Regroup(ctx context.Context, q *meta.Queue, to mq.GroupID) error {
	if b.View().Level() < meta.LevelRegroup { // older nodes could not read the logs
		return mq.Errorf(mq.PreconditionFailed, "queues cannot move between groups until all nodes are upgraded")
	}
	_, err := b.CallQueue(ctx, peer.CallRegroup, q, fields.AppendUint(nil, uint64(to)))
	return err
}

// EndAbandoned says that queues stay that were on their way to another group when the node that
// took them there ended. Call it every second or so.
func (b *Broker) EndAbandoned(ctx context.Context) error { return b.relocator.EndAbandoned(ctx) }
