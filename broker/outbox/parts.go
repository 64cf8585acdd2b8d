package outbox

import (
	"context"
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

// A message that is too large for one batch is sent in parts. Each part is an ordinary operation, so it is
// ordered, resent and acknowledged like any other. The state machine reassembles them (queue.EnqueuePart).
// The final operation represents the message: it gets the result, can be refused, and determines the
// message's position in the queue.
//
// Large messages are sent one at a time, with at most maxPartsInFlight parts outstanding. Other traffic for
// the group is interleaved with the parts.

const (
	// PartBytes is the size of one part. A content up to this size is sent whole.
	PartBytes = 256 << 10
	// maxPartsInFlight limits the parts without a result. It thereby limits the data that is queued ahead of
	// any other message, both on this node and at the leader.
	maxPartsInFlight = 2
)

// partsQueue is the FIFO of messages that are sent in parts. It needs no limit for memory: each publisher
// blocks on its one message, and the senders of dead letters bound their bytes in flight.
type partsQueue struct {
	messages      []*largeMessage
	enqueuedCount uint64 // messages ever queued
	unsentBytes   int    // not yet added to batches
	admittedBytes int64  // see Sender.AdmitLarge
	partsInFlight int    // parts without a result
	// forwardedCount is the number of queued messages that came from Sender.Forward.
	forwardedCount int
	partBytes      int // PartBytes, or a lower limit
}

// largeMessage is a message that is sent in parts, or one that must stay behind such a message.
type largeMessage struct {
	content   mq.Content // nil for a small message, whose content is in finalOp
	queues    []mq.QueueID
	offset    int    // bytes already added to batches
	finalOp   []byte // the operation that follows its last part
	waiter    Waiter
	forwarded bool
	done      bool // fully added to batches, or dropped
}

func (l *partsQueue) needsParts(m *Message) bool {
	return len(m.Content) > l.partBytes
}

// remove dequeues a message. The state machine discards its incomplete parts when the next message starts or
// the incarnation ends. Runs with Sender.mu held.
func (l *partsQueue) remove(x *largeMessage) {
	if i := slices.Index(l.messages, x); i >= 0 {
		l.messages = slices.Delete(l.messages, i, i+1)
		l.unsentBytes -= len(x.content) - x.offset
		if x.forwarded {
			l.forwardedCount--
		}
	}
	x.done, x.content = true, nil
}

// enqueueLarge enqueues a message that is sent in parts. It returns once the final operation is in a batch,
// so that the publisher's later messages follow it. If ctx ends first, the message is dropped. Runs with mu
// held.
func (b *Sender) enqueueLarge(ctx context.Context, m *Message, w Waiter) error {
	_, err := b.awaitParts(ctx, b.queueLarge(m, w), func() bool { return true })
	return err // if the outbox has ended, w has been notified
}

// awaitParts sends a queued message and reports whether it is done. It drops the message if ctx ends or mayWait
// returns false before that. Runs with mu held.
func (b *Sender) awaitParts(ctx context.Context, x *largeMessage, mayWait func() bool) (done bool, err error) {
	b.sendParts()
	b.sendBatches(false)
	if err := b.waitWhile(ctx, func() bool { return !x.done && mayWait() }); !x.done {
		b.largeQueue.remove(x)
		b.sendParts()
		b.sendBatches(false)
		return false, err
	}
	return true, nil
}

// queueLarge adds a message to the parts queue. The caller must then call sendParts. Runs with mu held.
func (b *Sender) queueLarge(m *Message, w Waiter) *largeMessage {
	l := &b.largeQueue
	l.enqueuedCount++
	x := &largeMessage{queues: m.Queues, waiter: w}
	if l.needsParts(m) {
		x.content = m.Content
		x.finalOp = queue.AppendWhole(nil, len(m.Content), len(m.Content.Body()), appendMessage(nil, m, nil))
	} else {
		x.finalOp = appendMessage(nil, m, m.Content)
	}
	x.finalOp = appendTrailer(x.finalOp, m)
	l.messages = append(l.messages, x)
	l.unsentBytes += len(x.content)
	if w.Confirm != nil {
		x.waiter = b.registerWaiter(w)
	}
	return x
}

// sendParts adds parts to batches, up to maxPartsInFlight. Runs with mu held.
func (b *Sender) sendParts() {
	l := &b.largeQueue
	for len(l.messages) > 0 && l.partsInFlight < maxPartsInFlight {
		x, sizeBefore := l.messages[0], b.size()
		if n := min(l.partBytes, len(x.content)-x.offset); n > 0 {
			b.growBuffer(&b.batch, n)
			b.messages = queue.AppendPart(b.messages, x.offset, len(x.content), x.content[x.offset:x.offset+n])
			x.offset += n
			l.unsentBytes -= n
			l.partsInFlight++
			b.partCount++
		}
		if x.offset == len(x.content) {
			b.placeBarrier()
			b.messages = append(b.messages, x.finalOp...)
			b.countMessage(&b.batch, x.waiter)
			l.remove(x)
			b.stateChanged.Broadcast()
		}
		b.afterAppend(sizeBefore)
	}
}

// dropLarge removes the queued messages whose waiters match, and returns the waiters. Runs with mu held.
func (b *Sender) dropLarge(match func(*Waiter) bool) (dropped []Waiter) {
	for _, x := range slices.Clone(b.largeQueue.messages) {
		if x.waiter.Confirm != nil && match(&x.waiter) {
			dropped = append(dropped, x.waiter)
			b.largeQueue.remove(x)
		}
	}
	if len(dropped) > 0 {
		b.sendParts()
		b.sendBatches(false)
		b.stateChanged.Broadcast()
	}
	return dropped
}

// dropAllLarge empties the parts queue and returns its waiters. Runs with mu held.
func (b *Sender) dropAllLarge() (dropped []Waiter) {
	for _, x := range slices.Clone(b.largeQueue.messages) {
		dropped = append(dropped, x.waiter)
		b.largeQueue.remove(x)
	}
	return dropped
}
