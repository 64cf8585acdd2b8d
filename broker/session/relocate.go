package session

import (
	"context"
	"errors"
	"sync"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// A queue can be relocated to another group while clients use it. During the last step, this node holds back
// its publishes, settlements and returns for the queue. When the metadata records the outcome, it sends them,
// and resumes the queue's consumers with the new group's leader.

var errMoveEnded = errors.New("the queue's move was cancelled or has finished")

// isMoving reports whether an attempt to move a queue is in progress. q may be nil.
func isMoving(q *meta.Queue, attempt uint64) bool {
	return q != nil && q.Leaving != nil && q.Leaving.Attempt == attempt
}

// serveHold responds to a peer.CallHold from the group that a queue is about to leave. After a successful
// response, this node sends that group nothing more for the queue. It has also received the results of its
// earlier batches, and all deliveries.
func (t *tracker) serveHold(req peer.Request, hold peer.Hold) {
	go func() { // ends after HoldWait at the latest
		if err := t.holdQueueTraffic(hold.Queue, hold.Attempt); err != nil {
			req.Fail(err) // the leader cancels the attempt, which releases the hold
		} else {
			req.Done()
		}
	}()
}

func (t *tracker) holdQueueTraffic(id mq.QueueID, attempt uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), peer.HoldWait)
	defer cancel()
	err := t.meta.Await(ctx, meta.AttemptedAt(attempt))
	q := t.meta.View().QueueByID(id)
	if err != nil || !isMoving(q, attempt) {
		return errMoveEnded
	}
	o, err := t.outboxes.Open(q.Group)
	if err == nil {
		err = t.blockDestination(q)
	}
	if err != nil {
		return err
	}
	if err = o.Hold(ctx, id, attempt); err == nil {
		// The lane is ordered, so the request arrives after the clients' returns, and the response arrives
		// after the deliveries.
		_, err = peer.CallBarrier.Send(ctx, t.peers.ToQueue(id, peer.In(q.Group), nil), peer.Barrier{})
	}
	if !isMoving(t.meta.View().QueueByID(id), attempt) {
		t.releaseHold(o, id, attempt) // handleMoveEnded may have run before Hold
	}
	return err
}

// blockDestination makes the destination group's outbox refuse a queue's messages until followQueue has added
// the held-back settlements. The View shows the new group slightly before that. Without the block, a publish
// could overtake an acknowledgement, and be discarded as a duplicate of the acknowledged message.
func (t *tracker) blockDestination(q *meta.Queue) error {
	destination, err := t.outboxes.Open(q.Leaving.To)
	if err != nil {
		return err
	}
	t.resumeMu.RLock() // either followQueue runs later, or the View shows that the attempt has ended
	defer t.resumeMu.RUnlock()
	if isMoving(t.meta.View().QueueByID(q.ID), q.Leaving.Attempt) {
		destination.ExpectQueue(q.ID)
	}
	return nil
}

// releaseHold sends everything that was held back for a queue that stays, atomically with respect to resumes.
func (t *tracker) releaseHold(o *outbox.Sender, id mq.QueueID, attempt uint64) {
	t.resumeMu.Lock()
	for _, r := range t.bufferedReturns.take(id) {
		t.sendReturnedLocked(r)
	}
	deferred := o.Release(id, attempt)
	t.resumeMu.Unlock()
	for _, do := range deferred {
		do()
	}
}

// handleMoveEnded handles the end of an attempt, whether the queue has moved or stays.
func (t *tracker) handleMoveEnded(c *meta.QueueRelocated) {
	source, _ := t.outboxes.Open(c.From)
	if c.Queue.Group == c.From {
		if source != nil {
			t.releaseHold(source, c.Queue.ID, c.Attempt)
		}
		return
	}
	destination, _ := t.outboxes.Open(c.Queue.Group)
	for _, do := range t.followQueue(c.Queue, source, destination) {
		do()
	}
}

// followQueue resumes a moved queue's consumers in its new group. It returns callbacks that the caller must
// run without holding t.resumeMu.
func (t *tracker) followQueue(q *meta.Queue, source, destination *outbox.Sender) (deferred []func()) {
	t.resumeMu.Lock()
	defer t.resumeMu.Unlock()
	moved := t.consumers.relocateQueue(q)
	t.lastRelocation = max(t.lastRelocation, q.Arrived)
	t.resumeCounts[q.Group]++ // concurrent attach requests are repeated
	var returns []peer.MovedReturn
	for _, r := range t.bufferedReturns.take(q.ID) {
		returns = append(returns, peer.MovedReturn{Unacked: r.release(), How: r.Return})
	}
	if source == nil || destination == nil {
		return nil // this node has no incarnation, so its clients have nothing to settle
	}
	settled, deferred := source.QueueLeft(q.ID)
	for _, s := range settled {
		destination.Add(q.ID, s)
	}
	destination.QueueArrived(q.ID)
	destination.SendAll() // ahead of the resume, which does not list settled messages
	if leader, ok := t.peers.Leader(q.Group); ok {
		t.peers.RepeatWaits(q.Group, leader.Node, func(id mq.QueueID) bool { return id == q.ID })
		report := peer.Relocated{Term: leader.Term, Queue: q.ID, Holdings: t.holdingsLocked(moved), Returns: returns}
		t.peers.Send(leader.Node, peer.NewFrame(peer.FrameRelocated, q.Group, report.Layout))
	}
	return deferred
}

// bufferReturnLocked buffers requeued messages if their queue is about to move, and reports
// whether it did.
func (t *tracker) bufferReturnLocked(r returnBatch) bool {
	id, o := r.held[0].Queue, t.outboxes.Get(t.groupOfHeld(r.consumer, &r.held[0]))
	if o == nil || !o.DeferIfHeld(id, r.consumer.removeIfIdle) {
		return false
	}
	t.bufferedReturns.add(id, r)
	return true
}

// returnBuffer buffers the returns to queues that are about to leave their group, whose log accepts no more
// delivery counts. The messages stay held until the move ends. The returns then reach the queue's leader
// ahead of any later settlements, publishes and requests.
type returnBuffer struct {
	mu      sync.Mutex
	byQueue map[mq.QueueID][]returnBatch
}

func (k *returnBuffer) add(id mq.QueueID, r returnBatch) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byQueue == nil {
		k.byQueue = map[mq.QueueID][]returnBatch{}
	}
	k.byQueue[id] = append(k.byQueue[id], r)
}

func (k *returnBuffer) has(id mq.QueueID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.byQueue[id]) > 0
}

func (k *returnBuffer) take(id mq.QueueID) []returnBatch {
	k.mu.Lock()
	defer k.mu.Unlock()
	batches := k.byQueue[id]
	delete(k.byQueue, id)
	return batches
}
