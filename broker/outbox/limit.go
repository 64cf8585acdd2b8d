package outbox

import "context"

const (
	// guaranteedBytes may be pending even while the node's outboxes are at their common limit. Groups without a
	// leader therefore cannot block the others.
	guaranteedBytes = 64 << 10

	// No block stops a message that an outbox has accepted. Those of all nodes can reach the same disk, and are written
	// twice there. A node's outboxes therefore hold at most 1/headroomDivisor of its disk's headroom.
	headroomDivisor = 32
	// fittedBytesMin is more than a group usually has in flight, so that a small disk does not lower the rate.
	fittedBytesMin = 1 << 20
)

// FitDisk is called with the headroom of this node's disk after each measurement.
func (s *Set) FitDisk(headroomBytes int64) {
	s.diskBytesMax.Store(max(fittedBytesMin, headroomBytes/headroomDivisor))
}

// AdmitLarge is AwaitSpace for a Large message, which has no pending bytes while it waits for its turn. It therefore
// counts towards the disk's limit until the caller has enqueued it, or given up, and calls done.
func (b *Sender) AdmitLarge(ctx context.Context, bytes int64, w Waiter) (done func()) {
	isFull := func() bool { return b.isFull() || b.reachesDiskLimit(b.largeQueue.admittedBytes) }

	b.mu.Lock()
	defer b.mu.Unlock()
	if isFull() {
		_ = b.awaitCapacity(ctx, w, isFull) // Enqueue fails in the same way
	}
	b.largeQueue.admittedBytes += bytes

	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.largeQueue.admittedBytes -= bytes
		b.stateChanged.Broadcast()
	}
}

// isFull reports whether publishers must wait. A full outbox always has pending bytes, so its own next result
// ends the wait, regardless of other outboxes. Runs with mu held.
func (b *Sender) isFull() bool {
	return b.lacksMemory() || b.pendingBytes >= guaranteedBytes && b.reachesDiskLimit(b.memory.Account.Used())
}

// mayBeFull is false only if isFull is. It needs no lock.
func (b *Sender) mayBeFull() bool {
	return b.atLimit.Load() || b.memory.Account.Full() || b.reachesDiskLimit(b.memory.Account.Used())
}

// lacksMemory is isFull for the messages that may be lost, which a short disk must not drop. Runs with mu held.
func (b *Sender) lacksMemory() bool {
	return b.pendingBytes >= b.limits.outboxBytes || b.pendingBytes >= guaranteedBytes && b.memory.Account.Full()
}

func (b *Sender) reachesDiskLimit(bytes int64) bool {
	bytesMax := b.diskBytesMax.Load()
	return bytesMax > 0 && bytes >= bytesMax
}
