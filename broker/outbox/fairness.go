package outbox

import "warren/mq"

// A bulk publisher's window waits in queuedBatches. A message for another queue does not wait behind it: it joins the
// first of those batches that is not before the previous message for any of its queues. Each queue may add a share to
// each batch, so two bulk publishers stay at the end, and wait for themselves.
//
// This is safe because each queue still gets its messages in order. Different queues have no common order, since they may
// be in different groups. The batches have no numbers yet, so the group cannot tell that one has grown.

const (
	// orderSlots is the number of queues that are told apart. Those that share a slot keep their common order.
	orderSlots = 251
	// Messages that join a complete batch may add a part of batchBytes, and those of one queue a part of that.
	joinDivisor, shareDivisor = 4, 4
	// joinBytesMin lets messages join the small batches of tests too.
	joinBytesMin = 1 << 10
)

// messageOrder records which batches have the newest messages. It identifies a batch by the value of Sender.takeCount
// while that was the current one.
type messageOrder struct {
	slots [orderSlots]newestMessages
	// barrier is the batch with the newest operation that no message may pass.
	barrier uint64
}

// newestMessages describes the newest batch with messages for a slot's queues.
type newestMessages struct {
	batch uint64
	bytes int
}

func (o *messageOrder) slotOf(q mq.QueueID) *newestMessages { return &o.slots[q%orderSlots] }

// isIndependent reports whether a message's effect depends only on the earlier ones of its own queues. Others share state
// between queues, such as a transaction, a window of keys, or the numbers of handovers.
func (b *Sender) isIndependent(m *Message) bool {
	isNumbered := m.Identity != nil || m.Claim != nil || m.Chain != nil
	isCompound := m.Stage != nil || len(m.Windows) > 0
	return !isNumbered && !isCompound && !b.group.Streams()
}

// placeMessage returns the batch to which the caller must add a message. Runs with mu held.
func (b *Sender) placeMessage(m *Message) *batch {
	if !b.isIndependent(m) {
		b.placeBarrier()
		return &b.batch
	}

	bytes := len(m.Content) + operationBytes
	target, number := &b.batch, b.takeCount
	if i := b.findJoinable(m.Queues, bytes); i < len(b.queuedBatches) {
		target, number = &b.queuedBatches[i], b.takeCount-uint64(len(b.queuedBatches)-i)
		target.joinedBytes += bytes
	}

	for _, q := range m.Queues {
		slot := b.order.slotOf(q)
		if slot.batch != number {
			*slot = newestMessages{batch: number}
		}
		slot.bytes += bytes
	}
	return target
}

// placeBarrier keeps later messages behind the operation that the caller adds to the current batch. Runs with mu held.
func (b *Sender) placeBarrier() { b.order.barrier = b.takeCount }

// findJoinable returns the index of the first queued batch that a message may join, or their count. Runs with mu held.
func (b *Sender) findJoinable(queues []mq.QueueID, bytes int) int {
	count, joinBytes := len(b.queuedBatches), max(b.limits.batchBytes/joinDivisor, joinBytesMin)
	if count == 0 || bytes > joinBytes {
		return count
	}

	oldest := b.takeCount - uint64(count)
	earliest := max(oldest, b.order.barrier)
	for _, q := range queues {
		slot := b.order.slotOf(q)
		if slot.bytes >= joinBytes/shareDivisor {
			earliest = max(earliest, slot.batch+1)
		}
		earliest = max(earliest, slot.batch)
	}

	i := int(min(earliest-oldest, uint64(count)))
	for i < count && b.queuedBatches[i].joinedBytes >= joinBytes {
		i++
	}

	if i == count-1 && len(b.messages) == 0 { // there is nothing to overtake
		return count
	}
	return i
}
