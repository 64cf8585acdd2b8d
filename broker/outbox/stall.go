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
	b.stateChanged.Broadcast() // wake blocked publishers, so that they are notified too
}

// eachMessageWaiter calls f for the waiters of all messages. Runs with mu held.
func (b *Sender) eachMessageWaiter(f func(Waiter)) {
	b.eachBatch(func(x *batch) {
		for _, w := range x.messageWaiters {
			f(w)
		}
	})
	for _, x := range b.largeQueue.messages {
		f(x.waiter)
	}
}

// reportStall notifies a waiter's publisher of the stall, once. Runs with mu held.
func (b *Sender) reportStall(w Waiter) {
	if !w.Unconfirmed {
		return
	}
	l, isListener := w.unjoined().Confirm.(mq.HoldListener)
	if _, notified := b.stallListeners[l]; !isListener || notified {
		return
	}
	if b.stallListeners == nil {
		b.stallListeners = map[mq.HoldListener]struct{}{}
	}
	b.stallListeners[l] = struct{}{}
	l.BeginHold(fmt.Sprintf("queue group %d has no leader that responds; messages are held until it has one", uint64(b.group)))
}

// endStall reverses beginStall. Runs with mu held.
func (b *Sender) endStall() {
	if !b.stalled {
		return
	}
	for l := range b.stallListeners {
		l.EndHold()
	}
	b.stalled, b.stallListeners = false, nil
}

// Backlog describes an outbox that is not empty.
type Backlog struct {
	Group mq.GroupID
	Bytes int
	Age   time.Duration // age of the oldest operation
	// Silence is the part of Age in which no leader has made progress.
	Silence time.Duration
}

func (b *Sender) backlog() Backlog {
	b.mu.Lock()
	defer b.mu.Unlock()
	backlog, now := Backlog{Group: b.group, Bytes: b.pendingBytes + b.largeQueue.unsentBytes}, time.Now()
	b.eachBatch(func(x *batch) {
		if x.size() > 0 {
			backlog.Age = max(backlog.Age, now.Sub(x.startedAt))
		}
	})
	backlog.Silence = min(backlog.Age, now.Sub(b.progressedAt))
	return backlog
}

// Backlogs lists the outboxes that are not empty, by group.
func (s *Set) Backlogs() (backlogs []Backlog) {
	for _, o := range s.allSenders() {
		if b := o.backlog(); b.Bytes > 0 {
			backlogs = append(backlogs, b)
		}
	}
	slices.SortFunc(backlogs, func(a, b Backlog) int { return cmp.Compare(a.Group, b.Group) })
	return backlogs
}

// FinishUnconfirmed waits for the results of all publishes without confirms. When ctx ends, it reports the
// remaining ones to their publishers as rejected, and returns their number, counted once for each group.
// A node calls it before it stops.
func (s *Set) FinishUnconfirmed(ctx context.Context) (abandoned int) {
	for _, o := range s.allSenders() {
		abandoned += o.finishUnconfirmed(ctx)
	}
	return abandoned
}

func (b *Sender) finishUnconfirmed(ctx context.Context) int {
	b.mu.Lock()
	b.sealAll()
	_ = b.waitWhile(ctx, func() (pending bool) { // if ctx ends, the remaining publishes are abandoned
		b.eachMessageWaiter(func(w Waiter) { pending = pending || w.Unconfirmed })
		return pending
	})
	abandoned := b.takeWaiters(func(w *Waiter) bool { return w.Unconfirmed })
	b.mu.Unlock()
	notifyWaiters(abandoned, mq.Rejected)
	return len(abandoned)
}
