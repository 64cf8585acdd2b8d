package outbox

import (
	"context"
	"errors"
)

// What is here waits for an outbox.

// ErrSilent refuses a message that does not fit into the outbox, since no leader of the group
// has answered for a while.
var ErrSilent = errors.New("the publish buffer is full, and the group's leader does not respond")

// awaitCapacity runs with mu held. It sends what has gathered first, so that
// waiting cannot be for something that only this caller would send. A publisher that
// waits for a confirm hears within the same time as those before it that nobody
// answers. Another one would not hear it, and goes on waiting instead.
func (b *Sender) awaitCapacity(ctx context.Context, w Waiter) error {
	b.send(true)
	stop := b.broadcastOnDone(ctx)
	defer stop()
	for b.full() && !b.ended {
		if err := ctx.Err(); err != nil {
			return err
		}
		if b.unresponsive && w.Confirm != nil && !w.Patient && !w.Unconfirmed {
			return ErrSilent
		}
		if b.stalled {
			b.reportStall(w)
		}
		b.capacity.Wait()
	}
	return nil
}

// Answered returns once everything that is in the outbox now has been
// answered: what a question to the leader must not overtake.
func (b *Sender) Answered(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsent := b.watchUnsent()
	err := b.waitWhile(ctx, func() bool { b.sealAll(); return unsent() }) // too many batches are in flight
	last := b.next - 1
	if err != nil {
		return err
	}
	return b.waitWhile(ctx, func() bool { return len(b.window) > 0 && b.window[0].seq <= last })
}

// Published returns once every message that is in the outbox now has been
// answered, and every settlement is on its way. That is enough for a question
// that a leader does not answer before it has heard a resume in its term: it has
// heard of the settlements by then, and what is settled is nobody's from that
// moment on. Their commit may take its time.
func (b *Sender) Published(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsent, next := b.watchUnsent(), b.next // the next batch takes all settlements
	err := b.waitWhile(ctx, func() bool {   // too many batches are in flight
		b.send(true)
		return unsent() || len(b.settles) > 0 && b.next == next
	})
	last := b.next - 1
	if err != nil {
		return err
	}
	return b.waitWhile(ctx, func() bool { return b.hasPendingMessages(last) })
}

// hasPendingMessages reports whether a batch with messages, up to last, is
// unanswered. Runs with mu held.
func (b *Sender) hasPendingMessages(last uint64) bool {
	for i := range b.window {
		if s := &b.window[i]; s.seq <= last && len(s.messages) > 0 && !s.hasResult {
			return true
		}
	}
	return false
}

// waitWhile waits until something is over. Runs with mu held.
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
		b.capacity.Wait()
	}
	return nil
}

// broadcastOnDone makes waiters look at ctx when it ends.
func (b *Sender) broadcastOnDone(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		b.mu.Lock()
		b.capacity.Broadcast()
		b.mu.Unlock()
	})
}
