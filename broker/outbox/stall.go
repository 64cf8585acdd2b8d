package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"warren/mq"
)

// beginStall notifies publishers without confirms that their messages are held. Runs with mu held.
func (b *Sender) beginStall() {
	if b.stalled {
		return
	}
	b.stalled = true
	b.eachMessageWaiter(b.reportStall)
	b.capacity.Broadcast() // wake blocked publishers, so that they are notified too
}

// eachMessageWaiter calls f for the waiters of all messages. Runs with mu held.
func (b *Sender) eachMessageWaiter(f func(Waiter)) {
	b.eachBatch(func(x *batch) {
		for _, w := range x.messageWaiters {
			f(w)
		}
	})
	for _, x := range b.large.waiting {
		f(x.w)
	}
}

// reportStall notifies a waiter's publisher of the stall, once. Runs with mu held.
func (b *Sender) reportStall(w Waiter) {
	if !w.Unconfirmed {
		return
	}
	for j, joined := w.Confirm.(*joinedConfirmer); joined; j, joined = w.Confirm.(*joinedConfirmer) {
		w = j.to
	}
	l, listens := w.Confirm.(mq.HoldListener)
	if _, notified := b.listeners[l]; !listens || notified {
		return
	}
	if b.listeners == nil {
		b.listeners = map[mq.HoldListener]struct{}{}
	}
	b.listeners[l] = struct{}{}
	l.BeginHold(fmt.Sprintf("queue group %d has no leader that responds; messages are held until it has one", uint64(b.group)))
}

// endStall reverses beginStall. Runs with mu held.
func (b *Sender) endStall() {
	if !b.stalled {
		return
	}
	for l := range b.listeners {
		l.EndHold()
	}
	b.stalled, b.listeners = false, nil
}

// Backlog describes an outbox that is not empty.
type Backlog struct {
	Group mq.GroupID
	Bytes int
	Age   time.Duration // of the oldest operation
}

// backlog returns the state of the outbox.
func (b *Sender) backlog() Backlog {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, now := Backlog{Group: b.group, Bytes: b.pendingBytes + b.large.unsentBytes}, time.Now()
	b.eachBatch(func(x *batch) {
		if x.size() > 0 {
			all.Age = max(all.Age, now.Sub(x.since))
		}
	})
	return all
}

// Backlogs lists the outboxes that are not empty, by group.
func (s *Set) Backlogs() (all []Backlog) {
	for _, o := range s.all() {
		if b := o.backlog(); b.Bytes > 0 {
			all = append(all, b)
		}
	}
	slices.SortFunc(all, func(a, b Backlog) int { return cmp.Compare(a.Group, b.Group) })
	return all
}

// FinishUnconfirmed waits for the results of all publishes without confirms. When ctx ends, it reports the
// remaining ones to their publishers as rejected, and returns their number, counted once for each group.
// A node calls it before it stops.
func (s *Set) FinishUnconfirmed(ctx context.Context) (abandoned int) {
	for _, o := range s.all() {
		abandoned += o.finishUnconfirmed(ctx)
	}
	return abandoned
}

func (b *Sender) finishUnconfirmed(ctx context.Context) int {
	b.mu.Lock()
	b.sealAll()
	_ = b.waitWhile(ctx, func() (pending bool) { // after an error, the rest is abandoned
		b.eachMessageWaiter(func(w Waiter) { pending = pending || w.Unconfirmed })
		return pending
	})
	abandoned := b.takeWaiters(func(w *Waiter) bool { return w.Unconfirmed })
	b.mu.Unlock()
	notifyWaiters(abandoned, mq.Rejected)
	return len(abandoned)
}
