package outbox

import (
	"context"

	"warren/broker/peer"
)

// EnqueueLossy adds a message that may be lost, and reports whether it did. It waits like Enqueue while the group's
// leader responds, so that a burst is slowed down. Otherwise it drops a message that would have to wait.
func (b *Sender) EnqueueLossy(ctx context.Context, m *Message) (added bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.registerWaiter(Waiter{}) // its timer detects a stall
	if b.isFull() && !m.Admitted {
		b.sendBatches(true)
		if err := b.waitWhile(ctx, func() bool { return b.isFull() && b.isResponsive() }); err != nil || b.isFull() {
			return false, err
		}
	}
	switch {
	case b.ended:
		return false, peer.ErrGroupGone
	case !b.largeQueue.needsParts(m):
		return true, b.addMessage(m, Waiter{})
	}
	x := b.queueLarge(m, Waiter{})
	return b.awaitParts(ctx, x, b.isResponsive)
}

// isResponsive reports whether the group has a leader that makes progress. Runs with mu held.
func (b *Sender) isResponsive() bool { return b.leader != "" && !b.stalled }
