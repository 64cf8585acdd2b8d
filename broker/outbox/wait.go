package outbox

import (
	"context"
	"errors"
	"slices"

	"warren/internal/progress"
	"warren/mq"
)

// ErrLeaderUnresponsive is returned when the outbox is full and no leader of the group has responded for
// peer.ResponseTimeout.
var ErrLeaderUnresponsive = errors.New("the publish buffer is full, and the group's leader does not respond")

// AwaitSpace waits as Enqueue would for a full outbox, and reports whether it has done so with success.
func (b *Sender) AwaitSpace(ctx context.Context, w Waiter) (hasWaited bool) {
	if !b.mayBeFull() {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isFull() && b.awaitCapacity(ctx, w, b.isFull) == nil && !b.ended
}

// awaitCapacity blocks while isFull is true. It first sends the current batch, so that it never waits for
// data that only this caller would send. A publisher with confirms times out together with the earlier
// waiters. A publisher without confirms cannot be nacked, so it keeps waiting. Runs with mu held.
func (b *Sender) awaitCapacity(ctx context.Context, w Waiter, isFull func() bool) error {
	b.sendBatches(true)
	b.expediteDeferred()
	stop := b.broadcastOnDone(ctx)
	defer stop()
	for isFull() && !b.ended {
		if err := ctx.Err(); err != nil {
			return err
		}
		if b.leaderUnresponsive && w.Confirm != nil && !w.NoDeadline && !w.Unconfirmed {
			return ErrLeaderUnresponsive
		}
		if b.stalled {
			b.reportStall(w)
		}
		b.stateChanged.Wait()
	}
	return nil
}

// AwaitResults blocks until all operations now in the outbox have results, so that a following request to the
// leader does not overtake them.
func (b *Sender) AwaitResults(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsent := b.watchUnsent()
	err := b.awaitBatchesWhile(ctx, func() bool { b.sealAll(); return unsent() }) // waits only if too many batches are in flight
	last := b.nextSeq - 1
	if err != nil {
		return err
	}
	b.expediteDeferred()
	return b.awaitBatchesWhile(ctx, func() bool { return len(b.window) > 0 && b.window[0].seq <= last })
}

// AwaitForwarded blocks until the messages that Forward has accepted for q are in batches. AwaitResults does not
// cover them while they wait behind a large message, which would delay the requests for all other queues.
func (b *Sender) AwaitForwarded(ctx context.Context, q mq.QueueID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, x := range slices.Backward(b.largeQueue.messages) {
		if x.forwarded && slices.Contains(x.queues, q) {
			return b.awaitBatchesWhile(ctx, func() bool { return !x.done })
		}
	}
	return nil
}

// AwaitPublishes blocks until all messages now in the outbox have results, and all settlements are sent. That
// is enough before a request that a leader serves only after a resume in its term: the leader has received
// the settlements by then, and they take effect before they are committed.
func (b *Sender) AwaitPublishes(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsent, next := b.watchUnsent(), b.nextSeq    // the next batch takes all settlements
	err := b.awaitBatchesWhile(ctx, func() bool { // waits only if too many batches are in flight
		b.sendBatches(true)
		return unsent() || len(b.settlements) > 0 && b.nextSeq == next
	})
	last := b.nextSeq - 1
	if err != nil {
		return err
	}
	return b.awaitBatchesWhile(ctx, func() bool { return b.hasPendingMessages(last) })
}

// AwaitPublishesAndRejects is like AwaitResults, except that acknowledgements need only be sent, and so stay deferred.
func (b *Sender) AwaitPublishesAndRejects(ctx context.Context) error {
	b.mu.Lock()
	hasRejects := b.lastRejectSeq >= b.oldestPendingSeq()
	b.mu.Unlock()
	if hasRejects {
		return b.AwaitResults(ctx)
	}
	return b.AwaitPublishes(ctx)
}

// TryAwaitPublishes is like AwaitPublishes, but returns false where that would block.
func (b *Sender) TryAwaitPublishes() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.messages)+len(b.queuedBatches)+b.messageBatches+b.largeQueue.partsInFlight > 0 {
		return false
	}
	b.sendBatches(true)
	return len(b.settlements) == 0
}

// hasPendingMessages reports whether a message batch numbered up to last has no result. Runs with mu held.
func (b *Sender) hasPendingMessages(last uint64) bool {
	for i := range b.window {
		if s := &b.window[i]; s.seq <= last && len(s.messages) > 0 && !s.hasResult {
			return true
		}
	}
	return false
}

// awaitBatchesWhile is like waitWhile, and reports completed batches as progress. cond must become false once the
// operations now in the outbox have results. Runs with mu held.
func (b *Sender) awaitBatchesWhile(ctx context.Context, cond func() bool) error {
	reported := b.oldestPendingSeq()
	return b.waitWhile(ctx, func() bool {
		if oldest := b.oldestPendingSeq(); oldest > reported {
			reported = oldest
			progress.Report(ctx)
		}
		return cond()
	})
}

// oldestPendingSeq returns the number of the first batch in the window, or of the next batch. Runs with mu held.
func (b *Sender) oldestPendingSeq() uint64 { return b.nextSeq - uint64(len(b.window)) }

// waitWhile blocks while cond is true, until ctx or the outbox ends. Runs with mu held.
func (b *Sender) waitWhile(ctx context.Context, cond func() bool) error {
	if !cond() {
		return nil
	}
	stop := b.broadcastOnDone(ctx)
	defer stop()
	for cond() && !b.ended {
		if err := ctx.Err(); err != nil {
			return err
		}
		b.stateChanged.Wait()
	}
	return nil
}

// broadcastOnDone wakes blocked goroutines when ctx is done.
func (b *Sender) broadcastOnDone(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		b.mu.Lock()
		b.stateChanged.Broadcast()
		b.mu.Unlock()
	})
}
