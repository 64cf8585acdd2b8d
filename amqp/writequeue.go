package amqp

import (
	"sync"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/internal/budget"
	"warren/mq"
)

// uncreditedBytesMax limits the queued output that link credit does not bound: replies, returns and basic.get
// messages. Above it the reader blocks.
const uncreditedBytesMax = 1 << 20

// itemBytes is the size accounted for an item in addition to its content.
const itemBytes = 128

// The largest item slices that a connection retains while it is busy, and while it is idle.
const (
	busyItems = 1024
	idleItems = 32
)

// writeQueue holds all output of a connection, in order, for the writer. Deliveries are bounded by their
// consumers' link credit, confirms by one item per channel, and the rest by uncreditedBytesMax.
//
// Its mutex also guards each channel's deliveryState, so that a delivery gets its tag and its position in the
// queue atomically.
type writeQueue struct {
	wake          chan struct{} // cap 1: wakes the writer
	slicePool     *sync.Pool    // *[]item, shared by all connections
	memory        *budget.Meter // accounts for items, and for early and parked deliveries
	uncredited    atomic.Int64  // queued bytes that link credit does not bound
	readerBlocked atomic.Bool   // the reader is waiting for uncredited to decrease

	mu          sync.Mutex // guards all below, and each channel's deliveryState
	notFull     sync.Cond  // on mu: uncredited has decreased, or the queue is closing
	items       []item
	spare       []item // the writer's last batch, emptied
	idle        bool   // the writer sleeps until wake
	closing     bool   // only messages that would otherwise be lost are accepted
	finalQueued bool   // the connection's last method is queued; nothing more is accepted
	done        bool   // the writer exits when items is empty
	aborted     bool   // the socket accepts no more output

	queuedBytes, batchBytes int // content bytes in items, and in the writer's batch
}

type itemKind uint8

const (
	itemMethod itemKind = iota
	itemDeliver
	itemGetOk
	itemReturn   // a non-zero tag is confirmed after the return
	itemConfirms // the channel's unsent confirms
	itemDropped  // a delivery that is not sent; only its link credit is returned
)

type item struct {
	kind        itemKind
	redelivered bool
	noAck       bool // of itemGetOk
	channel     uint16
	remaining   uint32
	tag         uint64
	link        mq.ConsumerID
	queue       mq.QueueID
	seq         mq.Seq
	content     mq.Content
	memory      mq.Memory // of content; may be nil
	consumer    *consumer
	origin      *origin // of itemGetOk; nil unless it has an identity
	confirms    *confirms
	method      wire.Method
}

// mustBeSent reports whether the item is a no-ack message, which its queue has already removed, or the
// basic.consume-ok that must precede such messages.
func (it *item) mustBeSent() bool {
	return it.kind == itemGetOk && it.noAck || (it.kind == itemDeliver || it.kind == itemMethod) && it.consumer != nil && it.consumer.noAck
}

func newWriteQueue(slicePool *sync.Pool, memory *budget.Meter) *writeQueue {
	o := &writeQueue{slicePool: slicePool, memory: memory, wake: make(chan struct{}, 1)}
	o.notFull.L = &o.mu
	return o
}

// add appends an item. The caller holds mu.
func (o *writeQueue) add(it item) {
	if o.aborted || o.closing && (o.finalQueued || !it.mustBeSent()) {
		return
	}
	switch it.kind {
	case itemMethod, itemGetOk, itemReturn:
		o.uncredited.Add(itemBytes + int64(len(it.content)))
	}
	if o.items == nil {
		if pooled, ok := o.slicePool.Get().(*[]item); ok {
			o.items = *pooled
		}
	}
	o.items = append(o.items, it)
	o.queuedBytes += len(it.content)
	o.memory.Add(memoryBytes(it.content))
	o.wakeWriter()
}

// memoryBytes returns the size of an item or a delivery in the node's memory budget.
func memoryBytes(c mq.Content) int64 { return itemBytes + int64(len(c)) }

// wakeWriter wakes the writer if it is idle. The caller holds mu.
func (o *writeQueue) wakeWriter() {
	if !o.idle {
		return
	}
	o.idle = false
	select {
	case o.wake <- struct{}{}:
	default: // a heartbeat tick woke the writer, and the previous signal is still pending
	}
}

// queueMethod queues a method regardless of the state of its channel.
func (o *writeQueue) queueMethod(channel uint16, m wire.Method) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.add(item{channel: channel, method: m})
}

// beginClosing makes the queue accept only no-ack messages and the connection's last method.
func (o *writeQueue) beginClosing() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closing = true
	o.notFull.Broadcast() // release goroutines in waitNotFull
}

// isClosing reports whether beginClosing was called.
func (o *writeQueue) isClosing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.closing
}

// queueFinal queues the connection's last method: close or close-ok.
func (o *writeQueue) queueFinal(m wire.Method) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closing = false
	o.add(item{method: m})
	o.closing, o.finalQueued = true, true
	o.notFull.Broadcast()
}

// reply queues a method on a channel, unless the channel has closed.
func (o *writeQueue) reply(ch *channel, m wire.Method) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !ch.deliveries.closed {
		o.add(item{channel: ch.number, method: m})
	}
}

// closeChannel queues the last method of a channel: close or close-ok. Later deliveries become orphans.
func (o *writeQueue) closeChannel(ch *channel, m wire.Method) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ch.deliveries.closed {
		return
	}
	ch.deliveries.closed = true
	ch.deliveries.wakeLimiter()
	o.add(item{channel: ch.number, method: m, confirms: ch.confirms})
}

// queueReturn queues a basic.return for an unroutable message. A non-zero tag is confirmed after it.
func (o *writeQueue) queueReturn(ch *channel, content mq.Content, tag uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !ch.deliveries.closed {
		ch.CountReturn()
		o.add(item{kind: itemReturn, channel: ch.number, content: content, tag: tag, confirms: ch.confirms})
	}
}

// queueConfirms notifies the writer that c has unsent outcomes.
func (o *writeQueue) queueConfirms(c *confirms) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !c.ch.deliveries.closed {
		o.add(item{kind: itemConfirms, channel: c.ch.number, confirms: c})
	}
}

// isFull reports whether waitNotFull would block.
func (o *writeQueue) isFull() bool { return o.uncredited.Load() > uncreditedBytesMax }

// waitNotFull blocks while the uncredited output exceeds uncreditedBytesMax.
func (o *writeQueue) waitNotFull() {
	if !o.isFull() {
		return
	}
	o.readerBlocked.Store(true)
	defer o.readerBlocked.Store(false)
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.uncredited.Load() > uncreditedBytesMax && !o.aborted && !o.closing {
		o.notFull.Wait()
	}
}

// takeBatch returns the queued items, and keeps the previous batch, last, for reuse. parked reports that the
// queue is empty and the caller must wait on wake; finished, that no more items will arrive.
func (o *writeQueue) takeBatch(last []item, park bool) (batch []item, parked, finished bool) {
	clear(last) // let the items' references be collected
	o.mu.Lock()
	defer o.mu.Unlock()
	if cap(last) > 0 && cap(last) <= busyItems {
		o.spare = last[:0]
	}
	if o.aborted {
		return nil, false, true
	}
	o.batchBytes, o.queuedBytes = o.queuedBytes, 0
	if len(o.items) == 0 {
		if o.idle = park && !o.done; o.idle {
			o.releaseSlicesLocked()
		}
		return nil, o.idle, o.done
	}
	batch, o.items, o.spare = o.items, o.spare, nil
	return batch, false, false
}

// releaseSlices frees the memory of an empty queue whose writer is about to wait for a stalled client.
func (o *writeQueue) releaseSlices() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.items) == 0 {
		o.releaseSlicesLocked()
	}
}

func (o *writeQueue) releaseSlicesLocked() { o.items, o.spare = o.recycle(o.items), o.recycle(o.spare) }

// recycle returns an empty slice to the pool, unless it is small enough to keep.
func (o *writeQueue) recycle(items []item) (kept []item) {
	if cap(items) <= idleItems {
		return items
	}
	o.slicePool.Put(new(items))
	return nil
}

// releaseUncredited records that n uncredited bytes were encoded.
func (o *writeQueue) releaseUncredited(n int64) {
	if n == 0 {
		return
	}
	if o.uncredited.Add(-n) <= uncreditedBytesMax && o.uncredited.Load()+n > uncreditedBytesMax {
		o.mu.Lock()
		o.notFull.Broadcast()
		o.mu.Unlock()
	}
}

// finish makes the writer exit once it has written everything.
func (o *writeQueue) finish() { o.setAndWake(&o.done) }

// abort drops the queued items and makes the writer exit immediately.
func (o *writeQueue) abort() {
	o.setAndWake(&o.aborted)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.releaseItems(o.items)
	o.items = nil
}

// releaseItems frees the memory of items that are encoded or dropped.
func (o *writeQueue) releaseItems(items []item) {
	var bytes int64
	for i := range items {
		bytes += memoryBytes(items[i].content)
		items[i].content, items[i].memory = nil, nil
	}
	o.memory.Release(bytes)
}

func (o *writeQueue) setAndWake(flag *bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	*flag = true
	o.notFull.Broadcast()
	o.wakeWriter()
}
