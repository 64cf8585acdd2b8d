package outbox

import (
	"context"
	"time"

	"warren/broker/peer"
)

// lossyWaitMax is how long a lossy message waits for a leader on another node that makes no progress.
const lossyWaitMax = time.Second

// EnqueueLossy adds a message that may be lost, and reports whether it did. It waits like Enqueue while the group's
// leader responds, so that a burst is slowed down. Otherwise it drops a message that would have to wait.
func (b *Sender) EnqueueLossy(ctx context.Context, m *Message) (added bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	isFull, isLarge := b.lacksMemory() && !m.Admitted, b.largeQueue.needsParts(m)
	if isFull || isLarge {
		if !b.isResponsive() {
			return false, nil
		}
		defer b.watchSilence()()
	}
	if isFull {
		b.sendBatches(true)
		if err := b.waitWhile(ctx, func() bool { return b.lacksMemory() && b.isResponsive() }); err != nil || b.lacksMemory() {
			return false, err
		}
	}
	switch {
	case b.ended:
		return false, peer.ErrGroupGone
	case isLarge:
		return b.awaitParts(ctx, b.queueLarge(m, Waiter{}), b.isResponsive)
	}
	return true, b.addMessage(m, Waiter{})
}

// isResponsive reports whether lossy messages wait for the group's leader. Runs with mu held.
func (b *Sender) isResponsive() bool {
	return b.leader == b.lane.Self() || b.leader != "" && !b.leaderSilent
}

// watchSilence sets leaderSilent if the leader makes no progress for lossyWaitMax before stop is called. It and
// stop run with mu held.
func (b *Sender) watchSilence() (stop func()) {
	seen, stopped := b.progressCount, false
	var timer *time.Timer
	timer = time.AfterFunc(lossyWaitMax, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		switch {
		case stopped:
		case seen == b.progressCount:
			b.leaderSilent = true
			b.stateChanged.Broadcast()
		default:
			seen = b.progressCount
			timer.Reset(lossyWaitMax)
		}
	})
	return func() {
		stopped = true
		timer.Stop()
	}
}
