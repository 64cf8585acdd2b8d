package outbox

import (
	"errors"

	"warren/mq"
)

// ErrBroken is returned for a message that is refused because an earlier message of its Chain may have been
// dropped.
var ErrBroken = errors.New("an earlier message may have been dropped")

// Chain links the messages that one publisher sends to a stream group. Once one of them is dropped with an
// unreadable batch, no later one is committed. The zero value is an empty Chain. Sender.mu guards it.
type Chain struct {
	started   bool
	dropCount uint64 // Sender.dropCount when the first message was added
}

func (c *Chain) tryExtend(dropCount uint64) bool {
	if !c.started {
		c.started, c.dropCount = true, dropCount
	}
	return c.dropCount == dropCount
}

// Unreadable handles a batch that the leader cannot decode. It rejects the batch's operations, and sends an
// empty batch with the same number.
func (b *Sender) Unreadable(seq uint64) {
	b.mu.Lock()
	if len(b.window) == 0 || seq < b.window[0].seq || seq-b.window[0].seq >= uint64(len(b.window)) {
		b.mu.Unlock()
		return
	}
	i := int(seq - b.window[0].seq)
	dropped := b.clearBatch(&b.window[i])
	if b.group.Streams() {
		dropped = append(dropped, b.dropFrom(i+1)...)
	}
	// If the batch contained a part, the state machine refuses the incomplete message.
	b.sendParts()
	b.sendBatches(false)
	b.stateChanged.Broadcast()
	b.mu.Unlock()
	notifyWaiters(dropped, mq.Rejected)
}

// clearBatch replaces a batch with an empty one, and returns its waiters. Runs with mu held.
func (b *Sender) clearBatch(s *sentBatch) []Waiter {
	waiters := append(s.settlementWaiters, s.messageWaiters...)
	b.releaseBatch(s)
	s.batch = batch{}
	if !s.hasResult {
		b.transmit(s)
	}
	return waiters
}

// dropFrom drops the batches of the window from index i on, and all unsent operations. Copies of those
// batches that are in transit arrive before the replacement of the unreadable batch, so the group refuses
// them as out of sequence. Runs with mu held.
func (b *Sender) dropFrom(i int) (waiters []Waiter) {
	b.dropCount++
	for ; i < len(b.window); i++ {
		waiters = append(waiters, b.clearBatch(&b.window[i])...)
	}
	for _, x := range append(b.queuedBatches, b.batch) {
		waiters = append(append(waiters, x.settlementWaiters...), x.messageWaiters...)
		b.addPendingBytes(-x.size())
		b.largeQueue.partsInFlight -= x.partCount
	}
	b.queuedBatches, b.batch = nil, batch{}
	return append(waiters, b.dropAllLarge()...)
}
