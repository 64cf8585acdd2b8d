package outbox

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

// isFull reports whether publishers must wait. A full outbox always has pending bytes, so its own next result
// ends the wait, regardless of other outboxes. Runs with mu held.
func (b *Sender) isFull() bool {
	return b.lacksMemory() || b.pendingBytes >= guaranteedBytes && b.isAtDiskLimit()
}

// mayBeFull is false only if isFull is. It needs no lock.
func (b *Sender) mayBeFull() bool {
	return b.atLimit.Load() || b.memory.Account.Full() || b.isAtDiskLimit()
}

// lacksMemory runs with mu held.
func (b *Sender) lacksMemory() bool {
	return b.pendingBytes >= b.limits.outboxBytes || b.pendingBytes >= guaranteedBytes && b.memory.Account.Full()
}

func (b *Sender) isAtDiskLimit() bool {
	bytesMax := b.diskBytesMax.Load()
	return bytesMax > 0 && b.memory.Account.Used() >= bytesMax
}
