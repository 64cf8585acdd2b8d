package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// batchReceiver passes the nodes' batches to the proposer, in order per node, and returns their results.
type batchReceiver struct {
	featureBase
	// senders holds, for each connected node, the incarnation in its latest batch. A node that was
	// partitioned for a long time may already have a later incarnation than the one in its batches.
	senders           map[mq.NodeID]mq.IncarnationID
	results           map[mq.NodeID][]byte // results of each node's batches, collected during one Apply
	retryPending      bool                 // see deferBriefly
	batchesBeforeOpen []batch              // batches deferred until the leader starts dispatching, in arrival order
}

func newBatchReceiver() *batchReceiver {
	return &batchReceiver{senders: map[mq.NodeID]mq.IncarnationID{}, results: map[mq.NodeID][]byte{}}
}

// batch is a node's batch that is not proposed yet.
type batch struct {
	proposer.Part
	deferrable          bool // see peer.Deferrable
	hasLimitedQueue     bool // some of its messages have the flag queue.Refusable
	restoresHistory     bool // some of its messages have a delivery history
	hasDeletedQueue     bool // some of its messages were for a deleted queue when it arrived
	policiesUnconfirmed bool // the policies cannot be confirmed, so only a queue's arguments refuse a message
}

// blockedBatch is a batch that is deferred because it, or an earlier batch of its node, has messages for a
// blocked queue.
type blockedBatch struct {
	origin queue.Origin
	ops    []byte
}

// deferIfBlocked defers a batch if one of its queues is blocked, or an earlier batch of its node waits.
func (in *batchReceiver) deferIfBlocked(from mq.NodeID, o queue.Origin, ops []byte) bool {
	return (in.anyBlocked() || len(in.l.deferredBatches[from]) > 0) && in.deferBatch(from, o, ops)
}

// isDeleted reports whether the View shows a queue as deleted. The replicated state forgets such a queue, so
// the leader must report it as closed. A stream's messages are handled by appendStreamDeletions.
func (l *leader) isDeleted(id mq.QueueID) bool {
	return l.queues[id] == nil && !l.group.Streams() && l.host.View().IsDeleted(id)
}

// mayDeferAcks reports whether a queue's deliveries are independent of the commit of its acknowledgements.
func (in *batchReceiver) mayDeferAcks(id mq.QueueID) bool {
	q := in.l.queues[id]
	return q != nil && in.l.keyOrders.queues[id] == nil && !q.dispatcher.NeedsPromptCommits()
}

// reportUnreadable rejects a malformed batch. Without a response,
// the batch would block all later ones of that node. The node reports an unknown outcome to its clients,
// and sends an empty batch under the same number. Settlements may be lost, so the node is suspended until
// it has reported its unacknowledged messages again.
func (in *batchReceiver) reportUnreadable(from mq.NodeID, o queue.Origin) {
	in.l.homes.suspend(from)
	f := fields.AppendUint([]byte{peer.FrameResults}, uint64(in.group))
	f = fields.AppendUint(fields.AppendUint(fields.AppendUint(f, in.l.term), uint64(o.Incarnation)), o.Seq)
	in.lane.Send(from, fields.AppendUint(append(f, peer.BatchUnreadable), 0))
}

// deferBatch defers a batch that has messages for a blocked queue, or follows a deferred batch of its
// node. The node's outbox bounds the number of deferred batches.
func (in *batchReceiver) deferBatch(from mq.NodeID, o queue.Origin, ops []byte) bool {
	waiting := in.l.deferredBatches[from]
	if len(waiting) == 0 && !in.hitsBlockedQueue(ops) {
		return false
	}
	if n := len(waiting); n == 0 || waiting[n-1].origin.Incarnation != o.Incarnation || waiting[n-1].origin.Seq < o.Seq { // otherwise the batch is a duplicate
		in.l.deferredBatches[from] = append(waiting, blockedBatch{o, ops})
	}
	return true
}

// hitsBlockedQueue reports whether operations add a message to a blocked queue, or change a queue that may
// leave the group.
func (in *batchReceiver) hitsBlockedQueue(ops []byte) (hit bool) {
	err := queue.CheckOps(ops, func(op queue.Op) {
		hit = hit || (op.Kind == queue.Settle || op.Kind == queue.Keep) && in.l.relocations.blockedQueues[op.Queue]
		for _, id := range op.Queues {
			if q := in.l.queues[id]; q != nil && in.l.lengths.isCapacityUnknown(q) || in.l.relocations.blockedQueues[id] {
				hit = true
			}
		}
	})
	return hit && err == nil
}

func (in *batchReceiver) anyBlocked() bool {
	return len(in.l.relocations.blockedQueues)+len(in.l.arrivals.awaitedNodes) > 0
}

func (in *batchReceiver) admitDeferred() {
	waiting := in.l.deferredBatches
	in.l.deferredBatches = map[mq.NodeID][]blockedBatch{}
	for node, batches := range waiting {
		for _, b := range batches {
			if !in.deferIfBlocked(node, b.origin, b.ops) {
				in.admit(node, batch{Part: proposer.Part{Origin: b.origin, Ops: b.ops, Idle: true}}) // Idle is safe: even an urgent batch has already waited longer than an idle one would
			}
		}
	}
}

// mayContinueMessage reports whether a node may still send the rest of a large message that an ended
// incarnation began. A node that was partitioned has a new incarnation, but continues its batches under the
// old one. After each reconnection or change of leader, the node resends its unanswered batches before it
// resumes, and an incomplete message always has unanswered batches.
func (in *batchReceiver) mayContinueMessage(view *meta.View, number uint32, incarnation mq.IncarnationID) bool {
	nodes := view.Nodes()
	i := slices.IndexFunc(nodes, func(n *meta.Node) bool { return n.Number == number })
	if i < 0 || !in.l.homes.announcedTo[nodes[i].ID] {
		return false
	}
	_, resumed := in.l.homes.resumedNodes[nodes[i].ID]
	return !resumed || in.senders[nodes[i].ID] == incarnation
}

// requestResend makes every node resend its unanswered batches after a failed proposal. It does not announce
// the leader again, because a node would respond with a resume that omits the deliveries in transit, and
// those would be delivered twice.
func (in *batchReceiver) requestResend() {
	in.batchesBeforeOpen = nil
	in.l.lengths.releaseAllAdmissions()
	for _, p := range append(in.lane.Peers(), in.lane.Self()) {
		f := fields.AppendUint([]byte{peer.FrameResend}, uint64(in.group))
		in.lane.Send(p, fields.AppendUint(f, in.l.term))
	}
}

// forgetNode drops the state of a node whose connection is lost. The node resends its batches.
func (in *batchReceiver) forgetNode(id mq.NodeID) {
	in.l.proposer.Flush() // before the end of its incarnation requeues the messages that it has acknowledged
	delete(in.results, id)
	delete(in.senders, id)
	delete(in.l.deferredBatches, id)
}

func (in *batchReceiver) addResult(r *queue.Result) {
	node, ok := in.l.homes.origins[r.Origin.Node]
	if !ok {
		return // the batch was replayed from an earlier term, and its node will resend it
	}
	f := in.results[node]
	f = fields.AppendUint(f, uint64(r.Origin.Incarnation))
	f = fields.AppendUint(f, r.Origin.Seq)
	codeAt := len(f)
	f = fields.AppendUint(append(f, byte(r.Code)), r.Last)
	if len(r.Refused) > 0 {
		f[codeAt] |= peer.SomeRefusedTyped
		f = queue.AppendTypedSpans(f, r.Refused)
	}
	if len(r.Outcomes) > 0 {
		f[codeAt] |= peer.HasOutcomes
		f = fields.AppendBytes(f, r.Outcomes)
	}
	in.results[node] = f
}

// sendResults sends the results of the batches that this Apply committed.
func (in *batchReceiver) sendResults() {
	for node, r := range in.results {
		if len(r) == 0 {
			continue
		}
		f := make([]byte, 0, 24+len(r))
		f = fields.AppendUint(append(f, peer.FrameResults), uint64(in.group))
		f = fields.AppendUint(f, in.l.term)
		in.lane.Send(node, append(f, r...))
		in.results[node] = r[:0]
	}
}

// deferUntilOpen defers a batch that a length limit may refuse, and later batches of its node, until the nodes have resumed.
// The nodes' outboxes bound their number.
func (in *batchReceiver) deferUntilOpen(x batch) bool {
	fromSameNode := func(y batch) bool { return y.Origin.Node == x.Origin.Node }
	if in.l.opened || !x.hasLimitedQueue && !slices.ContainsFunc(in.batchesBeforeOpen, fromSameNode) {
		return false
	}
	if !slices.ContainsFunc(in.batchesBeforeOpen, func(y batch) bool { return y.Origin == x.Origin }) {
		in.batchesBeforeOpen = append(in.batchesBeforeOpen, x)
	}
	return true
}

func (l *leader) lastDeferredByNode() map[mq.NodeID]queue.Origin {
	last := map[mq.NodeID]queue.Origin{}
	for node, batches := range l.deferredBatches {
		last[node] = batches[len(batches)-1].origin
	}
	return last
}

func (in *batchReceiver) proposeDeferredUntilOpen() {
	for _, x := range in.batchesBeforeOpen {
		in.propose(x)
	}
	in.batchesBeforeOpen = nil
}
