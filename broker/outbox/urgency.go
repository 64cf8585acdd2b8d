package outbox

import (
	"context"
	"sync"

	"warren/broker/peer"
)

// urgencyOf returns the flag that tells the leader how long a new batch may wait for its commit. Runs with mu held.
func (b *Sender) urgencyOf(x *batch) uint64 {
	_, inMemory := b.group.Local()
	switch {
	case len(x.settlementWaiters) > 0:
		return peer.Urgent
	case inMemory || len(x.messages) > 0:
		return 0
	case len(b.window) >= b.limits.maxBatchesInFlight || b.isFull(): // later operations could have to wait for it
		return 0
	}
	return peer.Deferrable
}

// expediteDeferred makes the leader commit the batches that it may have deferred. Only the last batch matters, because
// they are committed in order. Runs with mu held.
func (b *Sender) expediteDeferred() {
	if len(b.window) == 0 {
		return
	}
	last := &b.window[len(b.window)-1]
	if last.urgency == peer.Deferrable {
		last.urgency = peer.Urgent
		b.transmit(last)
	}
}

// CommitAll waits until the operations in all outboxes have results, or ctx ends.
func (s *Set) CommitAll(ctx context.Context) {
	var waits sync.WaitGroup
	for _, o := range s.allSenders() {
		waits.Go(func() { _ = o.AwaitResults(ctx) }) // a lost acknowledgement only causes a redelivery
	}
	waits.Wait()
}
