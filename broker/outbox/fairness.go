package outbox

import (
	"maps"

	"warren/mq"
)

// A bulk publisher's window waits in queuedBatches. Another publisher's message for another queue does not wait behind
// it. It joins the first of those batches that is not before the previous message of its publisher, or for any of its
// queues. Each queue may add a share to each batch, so two bulk publishers stay at the end, and wait for themselves.
//
// This is safe because each queue still gets its messages in order, and the group those of each publisher. Two publishers
// have no common order before a confirm. The batches have no numbers yet, so the group cannot tell that one has grown.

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
	// publishers omits those whose newest message is in the oldest batch, or was sent. Nothing can overtake that.
	publishers map[uint64]uint64
	oldest     uint64 // the first queued batch, or the current one if there is none
	// barrier is the batch with the newest operation that no message may pass.
	barrier uint64
}

// newestMessages describes the newest batch with messages for a slot's queues.
type newestMessages struct {
	batch uint64
	bytes int
}

func (o *messageOrder) slotOf(q mq.QueueID) *newestMessages { return &o.slots[q%orderSlots] }

// advance forgets the publishers that have no message after the given batch.
func (o *messageOrder) advance(oldest uint64) {
	if o.oldest != oldest {
		o.oldest = oldest
		maps.DeleteFunc(o.publishers, func(_, batch uint64) bool { return batch <= oldest })
	}
}

// record notes that a message was added to a batch.
func (o *messageOrder) record(m *Message, bytes int, batch uint64) {
	for _, q := range m.Queues {
		slot := o.slotOf(q)
		if slot.batch != batch {
			*slot = newestMessages{batch: batch}
		}
		slot.bytes += bytes
	}

	if batch == o.oldest {
		return
	}
	if o.publishers == nil {
		o.publishers = map[uint64]uint64{}
	}
	o.publishers[m.Publisher] = batch
}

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

	b.order.advance(b.takeCount - uint64(len(b.queuedBatches)))
	bytes := len(m.Content) + operationBytes
	i := b.findJoinable(m, bytes)
	b.order.record(m, bytes, b.order.oldest+uint64(i))

	if i == len(b.queuedBatches) {
		return &b.batch
	}
	b.queuedBatches[i].joinedBytes += bytes
	return &b.queuedBatches[i]
}

// placeBarrier keeps later messages behind the operation that the caller adds to the current batch. Runs with mu held.
func (b *Sender) placeBarrier() { b.order.barrier = b.takeCount }

// findJoinable returns the index of the first queued batch that a message may join, or their count. Runs with mu held.
func (b *Sender) findJoinable(m *Message, bytes int) int {
	count, joinBytes := len(b.queuedBatches), max(b.limits.batchBytes/joinDivisor, joinBytesMin)
	if count == 0 || bytes > joinBytes {
		return count
	}

	oldest := b.order.oldest
	earliest := max(oldest, b.order.barrier, b.order.publishers[m.Publisher])
	for _, q := range m.Queues {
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
