package session

import (
	"context"
	"errors"
	"slices"
	"sync"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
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
func (t *tracker) serveHold(a peer.Request, p *fields.Reader) {
	id, attempt := mq.QueueID(p.Uint()), p.Uint()
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	go func() { // ends after HoldWait at the latest
		if err := t.holdBack(id, attempt); err != nil {
			a.Fail(err) // the leader cancels the attempt, which releases the hold
		} else {
			a.OK(nil)
		}
	}()
}

func (t *tracker) holdBack(id mq.QueueID, attempt uint64) error {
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
		_, err = t.peers.CallLeader(ctx, peer.CallBarrier, q.Group, fields.AppendUint(nil, uint64(id)))
	}
	if !isMoving(t.meta.View().QueueByID(id), attempt) {
		t.releaseHold(o, id, attempt) // moveEnded may have run before Hold
	}
	return err
}

// blockDestination makes the destination group's outbox refuse a queue's messages until followQueue has added
// the held-back settlements. The View shows the new group slightly before that. Without the block, a publish
// could overtake an acknowledgement, and be discarded as a duplicate of the acknowledged message.
func (t *tracker) blockDestination(q *meta.Queue) error {
	next, err := t.outboxes.Open(q.Leaving.To)
	if err != nil {
		return err
	}
	t.resuming.RLock() // either followQueue runs later, or the View shows that the attempt has ended
	defer t.resuming.RUnlock()
	if isMoving(t.meta.View().QueueByID(q.ID), q.Leaving.Attempt) {
		next.ExpectQueue(q.ID)
	}
	return nil
}

// releaseHold sends everything that was held back for a queue that stays, atomically with respect to resumes.
func (t *tracker) releaseHold(o *outbox.Sender, id mq.QueueID, attempt uint64) {
	t.resuming.Lock()
	for _, r := range t.keptReturns.take(id) {
		t.sendReturnedLocked(r)
	}
	deferred := o.Release(id, attempt)
	t.resuming.Unlock()
	for _, do := range deferred {
		do()
	}
}

// moveEnded handles the end of an attempt, whether the queue has moved or stays.
func (t *tracker) moveEnded(c *meta.QueueRelocated) {
	old, _ := t.outboxes.Open(c.From)
	if c.Queue.Group == c.From {
		if old != nil {
			t.releaseHold(old, c.Queue.ID, c.Attempt)
		}
		return
	}
	next, _ := t.outboxes.Open(c.Queue.Group)
	for _, do := range t.followQueue(c.Queue, old, next) {
		do()
	}
}

// followQueue resumes a moved queue's consumers in its new group. It returns callbacks that the caller must
// run without holding t.resuming.
func (t *tracker) followQueue(q *meta.Queue, old, next *outbox.Sender) (deferred []func()) {
	t.resuming.Lock()
	defer t.resuming.Unlock()
	moved := t.consumers.relocateQueue(q)
	t.lastRelocation = max(t.lastRelocation, q.Arrived)
	t.resumes[q.Group]++ // concurrent attach requests are repeated
	kept := t.keptReturns.take(q.ID)
	returns := fields.AppendUint(nil, uint64(len(kept)))
	for _, r := range kept {
		returns = r.release().Append(fields.AppendUint(append(returns, r.kind), 1)) // a list of one
	}
	if old == nil || next == nil {
		return nil // this node has no incarnation, so its clients have nothing to settle
	}
	settled, deferred := old.QueueLeft(q.ID)
	for _, s := range settled {
		next.Add(q.ID, s)
	}
	next.QueueArrived(q.ID)
	next.SendAll() // ahead of the resume, which does not list settled messages
	if k, ok := t.peers.Leader(q.Group); ok {
		f := fields.AppendUint([]byte{peer.FrameRelocated}, uint64(q.Group))
		f = fields.AppendUint(fields.AppendUint(f, k.Term), uint64(q.ID))
		f, unread, tail := t.appendHeldLocked(f, moved, nil)
		// An older leader ignores the returns: it finds the messages ready, and counts no attempt.
		t.peers.Send(k.Node, slices.Concat(f, unread, returns, tail))
	}
	return deferred
}

// keepReturnLocked keeps a return if its queue is about to move, and reports whether it did.
func (t *tracker) keepReturnLocked(r returnBatch) bool {
	id, o := r.held[0].Queue, t.outboxes.Get(t.groupOfHeld(r.c, &r.held[0]))
	switch {
	case o == nil:
		return false
	case r.kind == peer.FrameReject: // the order of a reject does not matter, and an older leader would ignore it in a FrameRelocated
		return o.DeferIfHeld(id, func() {
			t.returnMessages(r)
			r.c.forgetIfIdle()
		})
	case !o.DeferIfHeld(id, r.c.forgetIfIdle):
		return false
	}
	t.keptReturns.add(id, r)
	return true
}

// keptReturns buffers the returns to queues that are about to leave their group, whose log accepts no more
// delivery counts. The messages stay held until the move ends. The returns then reach the queue's leader
// ahead of any later settlements, publishes and requests.
type keptReturns struct {
	mu sync.Mutex
	of map[mq.QueueID][]returnBatch
}

func (k *keptReturns) add(id mq.QueueID, r returnBatch) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.of == nil {
		k.of = map[mq.QueueID][]returnBatch{}
	}
	k.of[id] = append(k.of[id], r)
}

func (k *keptReturns) has(id mq.QueueID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.of[id]) > 0
}

func (k *keptReturns) take(id mq.QueueID) []returnBatch {
	k.mu.Lock()
	defer k.mu.Unlock()
	kept := k.of[id]
	delete(k.of, id)
	return kept
}
