package session

import (
	"context"
	"slices"

	"warren/broker/outbox"
	"warren/mq"
)

// On the direct path, a client's goroutine does the work of a leader on its own node. The operations are the same
// frames as ever, in the same lane, so their order and their fences do not change. Only the goroutine that handles
// them does.

// FlushDirect is like Flush, but may handle the batches for this node's leaders, and so call any consumer's sink. The
// caller must hold no lock.
func (s *Session) FlushDirect() {
	if s.hasLocalBatches() {
		s.home.peers.RunDirect(s.Flush)
		return
	}
	s.Flush()
}

func (s *Session) hasLocalBatches() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.toFlush, (*outbox.Sender).HasLocalLeader)
}

// StartGet begins a Get from a queue that this node leads, without waiting. The caller must hold no lock, and must call
// finish once for the result. If ready is set, finish does not wait either.
//
// finish is nil if the request has to wait before it can be sent, or would be refused. The caller then uses Get.
func (s *Session) StartGet(origin *mq.Origin, queue string, noAck bool) (finish func(context.Context) (mq.Delivery, bool, error), ready bool) {
	h := s.home
	current, isCurrent := h.meta.Held()
	if !isCurrent || s.unrouted.nonEmpty.Load() || isReplyName(queue) {
		return nil, false
	}
	q := s.topology.TryReadable(current, queue)
	if q == nil || checkGetSupported(q) != nil {
		return nil, false
	}
	group := h.Queues.GroupOf(q)
	leader, _ := h.peers.Leader(group)
	if leader.Node != h.peers.Self() {
		return nil, false
	}
	g := s.newGetRequest(q, origin, noAck)
	h.peers.RunDirect(func() { g.tryStart(group) })
	if !g.started {
		return nil, false
	}
	return g.finish, g.firstCall.HasSucceeded() && g.result.body == nil
}

// tryStart sends the request to this node, unless it would overtake a publish, a settlement or a return, or the queue
// has left the group.
func (g *getRequest) tryStart(group mq.GroupID) {
	h := g.getter.session.home
	if o := h.Outboxes.Get(group); o != nil && !o.TryAwaitPublishes() {
		return
	}
	if h.Queues.HasBufferedReturns(g.queue) {
		return
	}
	get := g.beginAttempt()
	if g.group == group {
		g.firstCall = h.peers.StartLocalGet(group, g.queue.ID, get, &g.callbacks)
		g.started = true
	}
}
