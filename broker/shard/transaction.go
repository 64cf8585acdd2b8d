package shard

import (
	"maps"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// arrivalSweepInterval is how long a CallArrival waits at least, and half of how long at most, before its node must
// repeat it. A node does not repeat the request of a client that has left.
const arrivalSweepInterval = 10 * time.Second

// transactions completes atomic transactions; see fsm/queue/transaction.go. The leader takes no part in their
// decision. Their deliveries stay checked out until it is applied, so a transaction that fails changes nothing.
//
// A transaction queue is not in the metadata, and has no leaderQueue. It stays in this group if its source is
// relocated, and is deleted after its source.
type transactions struct {
	featureBase
	arrivalRequests map[queue.Completed][]peer.Request // by the event that they wait for
	sweepScheduled  bool
}

func (ts *transactions) stop() {
	for _, requests := range ts.arrivalRequests {
		for _, a := range requests {
			a.NotLeader()
		}
	}
}

// applyCommitted starts to send the publishes of a transaction.
func (ts *transactions) applyCommitted(c *queue.Committed) {
	if q := ts.l.queues[c.Source]; q != nil {
		q.stats.Ack += uint64(len(c.Acknowledged))
	}
	ts.l.sender.Adopt(c.Source.TransactionQueue(), c.Published...)
}

// serveArrival serves CallArrival: it responds when all messages of a committed transaction have left the
// transaction queue.
func (ts *transactions) serveArrival(a peer.Request, id queue.TransactionID) {
	event := queue.Completed{Source: a.Queue.Source(), ID: id}
	switch {
	case ts.state.HasTransaction(a.Queue, id):
		ts.arrivalRequests[event] = append(ts.arrivalRequests[event], a)
		ts.scheduleSweep()
	case !ts.log.Lease():
		a.TryAgain() // another leader may have committed the transaction
	default:
		a.Done()
	}
}

// scheduleSweep ends the requests that wait now, unless they have a response within arrivalSweepInterval.
func (ts *transactions) scheduleSweep() {
	if ts.sweepScheduled || len(ts.arrivalRequests) == 0 {
		return
	}
	ts.sweepScheduled = true
	events := slices.Collect(maps.Keys(ts.arrivalRequests))
	ts.l.after(arrivalSweepInterval, func() {
		for _, event := range events {
			for _, a := range ts.arrivalRequests[event] {
				a.TryAgain()
			}
			delete(ts.arrivalRequests, event)
		}
		ts.sweepScheduled = false
		ts.scheduleSweep()
	})
}

// applyCompleted responds to the requests that waited for a transaction.
func (ts *transactions) applyCompleted(c queue.Completed) {
	for _, a := range ts.arrivalRequests[c] {
		a.Done()
	}
	delete(ts.arrivalRequests, c)
}

// isOrphaned reports whether id is a transaction queue in which no transaction can commit any more.
func (ts *transactions) isOrphaned(view *meta.View, id mq.QueueID) bool {
	return id.IsTransactionQueue() && view.IsDeleted(id.Source()) && ts.state.Queue(id.Source()) == nil
}

// rollBackAbandoned drops the staged messages of home nodes that have ended.
func (ts *transactions) rollBackAbandoned(view *meta.View) {
	seen := map[mq.IncarnationID]bool{}
	ts.state.EachOpenTransaction(func(node uint32, incarnation mq.IncarnationID) {
		if !seen[incarnation] && hasEnded(view, incarnation) && !ts.l.batches.mayContinueMessage(view, node, incarnation) {
			ts.l.proposer.Add(proposer.Part{Ops: queue.AppendDiscardPartial(nil, node, incarnation), Own: true, Idle: true})
		}
		seen[incarnation] = true
	})
}

// releaseTransactionQueue frees the memory that an empty transaction queue keeps for its next message, if its source
// has left the group.
func (c *core) releaseTransactionQueue(source mq.QueueID) {
	staged, q := c.state.Queue(source.TransactionQueue()), c.state.Queue(source)
	if staged != nil && staged.Count() == 0 && (q == nil || q.IsFrozen()) {
		c.bodies.DropQueue(uint64(staged.ID()))
	}
}
