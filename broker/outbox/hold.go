package outbox

import (
	"context"
	"errors"
	"slices"

	"warren/mq"
)

// A queue can be relocated to another group while clients use it. During the switch, every node holds back
// the queue's traffic: publishers wait, and settlements are buffered. No operation therefore reaches the old
// group after the queue has left it.

// ErrRelocated means that a message's queue has moved, or is about to move, to another group. The metadata
// has its location.
var ErrRelocated = errors.New("a queue has moved to another group")

// hold buffers the traffic of a queue that is about to be relocated.
type hold struct {
	attempt     uint64
	settlements []Settled
	callbacks   []func()
}

// Settled is a range of settled messages.
type Settled struct {
	First, Last mq.Seq
	Rejected    bool   // rejected without requeue rather than acknowledged
	Note        uint8  // if not 0, the messages are kept with this mq.Settlement.Note
	Annotations []byte // of a reject
	Waiter      Waiter
}

// Hold starts holding back a queue's traffic, and waits for the results of everything sent before. Release or
// QueueLeft ends the hold.
func (b *Sender) Hold(ctx context.Context, q mq.QueueID, attempt uint64) error {
	b.mu.Lock()
	b.hasRelocated.Store(true)
	if b.holds == nil {
		b.holds = map[mq.QueueID]*hold{}
	}
	if h := b.holds[q]; h != nil {
		h.attempt = attempt // the previous attempt has ended
	} else {
		b.holds[q] = &hold{attempt: attempt}
	}
	err := b.waitWhile(ctx, func() bool { // wait for open transactions and partly sent large messages
		return b.openTransactions[q] > 0 || slices.ContainsFunc(b.largeQueue.messages, func(x *largeMessage) bool { return slices.Contains(x.queues, q) })
	})
	b.mu.Unlock()
	if err != nil {
		return err
	}
	return b.AwaitResults(ctx)
}

// DeferIfHeld defers do until the queue's hold ends. It returns false, without calling do, if the queue is
// not held.
func (b *Sender) DeferIfHeld(q mq.QueueID, do func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.holds[q]
	if h != nil {
		h.callbacks = append(h.callbacks, do)
	}
	return h != nil
}

// Release ends the hold of a relocation attempt after which the queue stays in this group. It atomically adds
// the buffered settlements, and returns the deferred functions for the caller to run.
func (b *Sender) Release(q mq.QueueID, attempt uint64) (deferred []func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.holds[q]
	if h == nil || h.attempt != attempt {
		return nil
	}
	delete(b.holds, q)
	for _, s := range h.settlements {
		b.appendSettlement(q, s)
	}
	b.sendBatches(false)
	b.stateChanged.Broadcast()
	return h.callbacks
}

// QueueLeft records that a queue has moved to another group, and returns what its hold buffered. Further
// messages for the queue fail with ErrRelocated.
func (b *Sender) QueueLeft(q mq.QueueID) (settled []Settled, deferred []func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h := b.holds[q]; h != nil {
		settled, deferred = h.settlements, h.callbacks
		delete(b.holds, q)
	} else if b.pendingBytes > 0 { // the move has omitted this node
		b.mayHaveStrays = true
	}
	b.markAbsent(q)
	b.stateChanged.Broadcast()
	return settled, deferred
}

// ExpectQueue records that a queue may move to this group. Its messages are refused until QueueArrived.
func (b *Sender) ExpectQueue(q mq.QueueID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markAbsent(q)
}

// markAbsent records that a queue is not in this group. Runs with mu held.
func (b *Sender) markAbsent(q mq.QueueID) {
	b.hasRelocated.Store(true)
	if b.absentQueues == nil {
		b.absentQueues = map[mq.QueueID]bool{}
	}
	b.absentQueues[q] = true
}

// EachHeldSettlement calls f for every buffered settlement. A new leader must be told that those messages are
// still unacknowledged.
func (b *Sender) EachHeldSettlement(f func(q mq.QueueID, s *Settled)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for q, h := range b.holds {
		for i := range h.settlements {
			if s := &h.settlements[i]; s.Note == 0 { // otherwise its consumer still holds the messages
				f(q, s)
			}
		}
	}
}

// QueueArrived records that a queue is in this group.
func (b *Sender) QueueArrived(q mq.QueueID) {
	b.mu.Lock()
	delete(b.absentQueues, q)
	b.stateChanged.Broadcast()
	b.mu.Unlock()
}

// Forget drops the state of a deleted queue, and confirms its buffered settlements.
func (b *Sender) Forget(q mq.QueueID) {
	b.mu.Lock()
	h := b.holds[q]
	delete(b.holds, q)
	delete(b.absentQueues, q)
	b.stateChanged.Broadcast()
	b.mu.Unlock()
	if h != nil {
		h.notifySettlements(mq.Confirmed)
	}
}

func (h *hold) notifySettlements(o mq.Outcome) {
	for _, s := range h.settlements {
		notifyWaiters([]Waiter{s.Waiter}, o)
	}
}

// anyRelocating reports whether any of the queues is held, or is not in this group. Runs with mu held.
func (b *Sender) anyRelocating(queues []mq.QueueID) bool {
	return len(b.holds)+len(b.absentQueues) > 0 && slices.ContainsFunc(queues, func(q mq.QueueID) bool { return b.absentQueues[q] || b.holds[q] != nil })
}

// awaitHolds waits until none of the queues is held. Runs with mu held.
func (b *Sender) awaitHolds(ctx context.Context, queues []mq.QueueID) error {
	err := b.waitWhile(ctx, func() bool {
		return slices.ContainsFunc(queues, func(q mq.QueueID) bool { return b.holds[q] != nil })
	})
	if err == nil && b.anyRelocating(queues) {
		return ErrRelocated
	}
	return err
}
