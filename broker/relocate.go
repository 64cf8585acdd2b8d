package broker

import (
	"context"

	"warren/broker/admin/relocate"
	"warren/fsm/meta"
	"warren/mq"
)

// relocateHost implements relocate.Host.
type relocateHost struct{ *Broker }

// Leads returns this node's replica of a group if it is the leader, and otherwise nil.
func (h relocateHost) Leads(g mq.GroupID) relocate.Shard {
	if s := h.Shard(g); s != nil && s.Leads() {
		return s
	}
	return nil
}

// RelocateQueue moves a durable queue to another group while clients use it, and returns when the move is
// complete. After an error the queue has not moved, unless only the response was lost; the View shows the
// queue's group.
func (b *Broker) RelocateQueue(ctx context.Context, q *meta.Queue, to mq.GroupID) error {
	if b.View().Group(to) != nil && len(b.Unavailable(ctx, to)) > 0 { // even a failed move blocks the queue's clients
		return mq.Errorf(mq.InternalError, "the queue was not moved, because group %d has no leader: check that a majority of its nodes is running", uint64(to))
	}
	return b.Queues.RelocateQueue(ctx, q, to)
}

// MayFit is false if this node knows that the disks of a group have no room for a copy of a queue.
func (b *Broker) MayFit(q *meta.Queue, to mq.GroupID) bool {
	s := b.Shard(q.Group)
	return s == nil || b.Blocked.CheckRoom(q.ID, to, s.CopyBytes(q.ID, 0)) == nil
}

// EndAbandoned cancels the relocations whose coordinating node is gone. Call it about once a second.
func (b *Broker) EndAbandoned(ctx context.Context) error { return b.relocator.EndAbandoned(ctx) }

// EvacuateDrained moves the transient queues that other nodes use to those nodes, if this node is in
// maintenance mode. It reports whether no move failed.
func (b *Broker) EvacuateDrained(ctx context.Context) bool {
	e, ok := b.evacuator()
	return !ok || e.Drain(ctx)
}

// CountUnevacuated returns how many queues EvacuateDrained has yet to move.
func (b *Broker) CountUnevacuated() int {
	e, ok := b.evacuator()
	if !ok {
		return 0
	}
	return e.CountUnmoved()
}

// EvacuateStopping moves the transient queues that other nodes use to those nodes, while this node closes its
// clients and afterwards. Options.Stopping must already report true. See relocate.Evacuator.Stop.
func (b *Broker) EvacuateStopping(clientsClosed <-chan struct{}) {
	if e, ok := b.evacuator(); ok {
		e.Stop(clientsClosed)
	}
}

// evacuator returns false if this node has no incarnation yet.
func (b *Broker) evacuator() (relocate.Evacuator, bool) {
	s := b.Shard(mq.LocalGroup(b.peers.IncarnationID()))
	return relocate.Evacuator{Relocator: b.relocator, Shard: s, LowOnMemory: b.Alarms.LowOnMemory}, s != nil
}
