package outbox

import (
	"context"
	"errors"
	"slices"

	"warren/mq"
)

// A queue can go to another group while clients use it. For the moment in which it does, its
// nodes hold back what is for it: publishers wait, and settlements are kept. So nothing comes
// too late at the group that it leaves, which would have to refuse it.

// ErrElsewhere says that a message is for a queue that is in another group by now, or about
// to be: the metadata say where.
var ErrElsewhere = errors.New("a queue has moved to another group")

// hold is what is kept for a queue that is about to leave.
type hold struct {
	attempt  uint64
	settled  []Settled
	deferred []func()
}

// Settled is a range of settled messages.
type Settled struct {
	First, Last mq.Seq
	Rejected    bool // without requeue, and not acknowledged; from feature level 9 on
	W           Waiter
}

// Hold keeps back what is for a queue, and returns once all that was sent before has been
// answered. Release ends it, or Left.
func (b *Sender) Hold(ctx context.Context, q mq.QueueID, attempt uint64) error {
	b.mu.Lock()
	if b.holds == nil {
		b.holds = map[mq.QueueID]*hold{}
	}
	if h := b.holds[q]; h != nil {
		h.attempt = attempt // the one before has ended
	} else {
		b.holds[q] = &hold{attempt: attempt}
	}
	err := b.waitWhile(ctx, func() bool { // parts of a message have been sent
		return slices.ContainsFunc(b.large.waiting, func(x *largeMessage) bool { return slices.Contains(x.queues, q) })
	})
	b.mu.Unlock()
	if err != nil {
		return err
	}
	return b.Answered(ctx)
}

// Later keeps something that is to be done once it is known where a queue is. It returns false if
// that is known.
func (b *Sender) Later(q mq.QueueID, do func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.holds[q]
	if h != nil {
		h.deferred = append(h.deferred, do)
	}
	return h != nil
}

// Release ends what an attempt has held back: the queue stays in the group. What was settled goes there,
// in one step. The rest is for the caller to do.
func (b *Sender) Release(q mq.QueueID, attempt uint64) (deferred []func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.holds[q]
	if h == nil || h.attempt != attempt {
		return nil
	}
	delete(b.holds, q)
	for _, s := range h.settled {
		b.settle(q, s)
	}
	b.send(false)
	b.capacity.Broadcast()
	return h.deferred
}

// Left hears that a queue is in another group, and returns what was kept for it. Whoever
// still has a message for it here is told to look where it is.
func (b *Sender) Left(q mq.QueueID) (settled []Settled, deferred []func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h := b.holds[q]; h != nil {
		settled, deferred = h.settled, h.deferred
		delete(b.holds, q)
	}
	b.markGone(q)
	b.capacity.Broadcast()
	return settled, deferred
}

// Expect hears that a queue may come to this group. No message for it is taken until Here.
func (b *Sender) Expect(q mq.QueueID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markGone(q)
}

// markGone runs with mu held.
func (b *Sender) markGone(q mq.QueueID) {
	if b.absent == nil {
		b.absent = map[mq.QueueID]bool{}
	}
	b.absent[q] = true
}

// EachKept calls f with every range of settled messages that is kept. A new leader of the group
// has to hear that somebody holds them.
func (b *Sender) EachKept(f func(q mq.QueueID, s *Settled)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for q, h := range b.holds {
		for i := range h.settled {
			f(q, &h.settled[i])
		}
	}
}

// Here hears that a queue is in this group.
func (b *Sender) Here(q mq.QueueID) {
	b.mu.Lock()
	delete(b.absent, q)
	b.capacity.Broadcast()
	b.mu.Unlock()
}

// Forget hears that a queue was deleted, and with it what was settled.
func (b *Sender) Forget(q mq.QueueID) {
	b.mu.Lock()
	h := b.holds[q]
	delete(b.holds, q)
	delete(b.absent, q)
	b.capacity.Broadcast()
	b.mu.Unlock()
	if h != nil {
		h.notify(mq.Confirmed)
	}
}

func (h *hold) notify(o mq.Outcome) {
	for _, s := range h.settled {
		notifyWaiters([]Waiter{s.W}, o)
	}
}

// anyRelocating reports whether one of some queues is in another group, or may be soon. Runs with mu held.
func (b *Sender) anyRelocating(queues []mq.QueueID) bool {
	return len(b.holds)+len(b.absent) > 0 && slices.ContainsFunc(queues, func(q mq.QueueID) bool { return b.absent[q] || b.holds[q] != nil })
}

// awaitHolds waits until it is known where all queues are that a message is for. Runs with mu held.
func (b *Sender) awaitHolds(ctx context.Context, queues []mq.QueueID) error {
	err := b.waitWhile(ctx, func() bool {
		return slices.ContainsFunc(queues, func(q mq.QueueID) bool { return b.holds[q] != nil })
	})
	if err == nil && b.anyRelocating(queues) {
		return ErrElsewhere
	}
	return err
}
