package amqp

import (
	"sync"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/internal/budget"
	"warren/mq"
)

// uncreditedBytesMax is how much may wait for the socket that no link credit
// bounds: replies, returns, got messages. Beyond it the reader waits.
const uncreditedBytesMax = 1 << 20

// itemBytes is what an item counts for besides its content.
const itemBytes = 128

// Rooms for items that a connection keeps while it is busy, and while idle.
const (
	busyItems = 1024
	idleItems = 32
)

// writeQueue is the mailbox of a connection's writer: all that goes to the client,
// in order. Deliveries in it are bounded by the link credit of their
// consumers, confirms by one item for each channel, the rest by uncreditedBytesMax.
//
// Its mutex also guards what depends on the order of deliveries: each
// channel's ledger. So a delivery gets its tag and its place in one step.
type writeQueue struct {
	wake          chan struct{} // size 1; a full one says what is to be said
	slicePool     *sync.Pool    // *[]item, of all connections
	memory        *budget.Meter // counts the items, and the deliveries that wait to become items
	uncredited    atomic.Int64  // bytes that no link credit bounds
	readerBlocked atomic.Bool   // the reader waits for plain to shrink

	mu          sync.Mutex // guards all below, and ledgers
	notFull     sync.Cond  // on mu: plain has shrunk, or dead
	items       []item
	spare       []item // the writer's last batch, emptied
	idle        bool   // the writer sleeps until wake
	closing     bool   // the connection is closing: it takes only what would be lost otherwise
	finalQueued bool   // its last method is in; nothing follows
	done        bool   // the writer is to end when items is empty
	aborted     bool   // the socket takes no more

	queuedBytes, batchBytes int // bytes of messages in items, and in the writer's batch
}

type itemKind uint8

const (
	itemMethod itemKind = iota
	itemDeliver
	itemGetOk
	itemReturn   // tag, if any, is confirmed after it
	itemConfirms // whatever the channel's confirms have
	itemDropped  // a delivery that the client does not get after all: its link credit goes back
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

// mustBeSent reports whether the item is a message without ack, which its queue has let go, or the
// basic.consume-ok that has to precede such messages.
func (it *item) mustBeSent() bool {
	return it.kind == itemGetOk && it.noAck || (it.kind == itemDeliver || it.kind == itemMethod) && it.consumer != nil && it.consumer.noAck
}

func newWriteQueue(slicePool *sync.Pool, memory *budget.Meter) *writeQueue {
	o := &writeQueue{slicePool: slicePool, memory: memory, wake: make(chan struct{}, 1)}
	o.notFull.L = &o.mu
	return o
}

// add appends an item. mu is held.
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

// memoryBytes is what an item or a delivery counts for in the node's budget.
func memoryBytes(c mq.Content) int64 { return itemBytes + int64(len(c)) }

// wakeWriter wakes the writer if it sleeps. mu is held.
func (o *writeQueue) wakeWriter() {
	if !o.idle {
		return
	}
	o.idle = false
	select {
	case o.wake <- struct{}{}:
	default: // it was woken by its clock and has not seen the last one
	}
}

// queueMethod queues a method whatever the state of its channel.
func (o *writeQueue) queueMethod(channel uint16, m wire.Method) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.add(item{channel: channel, method: m})
}

// beginClosing has nothing taken any more but messages without ack and the connection's last method.
func (o *writeQueue) beginClosing() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closing = true
	o.notFull.Broadcast() // nobody need wait to say more
}

// isClosing reports whether hush was called.
func (o *writeQueue) isClosing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.closing
}

// queueFinal queues the connection's last method: our close, or the answer to the
// client's.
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

// closeChannel queues the last method of a channel: our close, or the answer to the
// client's. From then on deliveries for it go to its orphans.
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

// queueReturn queues a basic.return of an unroutable message, and after it the
// confirm of tag, if there is one.
func (o *writeQueue) queueReturn(ch *channel, content mq.Content, tag uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !ch.deliveries.closed {
		ch.CountReturn()
		o.add(item{kind: itemReturn, channel: ch.number, content: content, tag: tag, confirms: ch.confirms})
	}
}

// queueConfirms says that c has something to tell.
func (o *writeQueue) queueConfirms(c *confirms) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !c.ch.deliveries.closed {
		o.add(item{kind: itemConfirms, channel: c.ch.number, confirms: c})
	}
}

// isFull reports whether waitNotFull would block.
func (o *writeQueue) isFull() bool { return o.uncredited.Load() > uncreditedBytesMax }

// waitNotFull blocks while too much that is not deliveries waits for the socket.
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

// takeBatch swaps the filled mailbox for the empty last batch. parked means that
// there is nothing and the caller must wait on wake; over, that nothing will
// come.
func (o *writeQueue) takeBatch(last []item, park bool) (batch []item, parked, finished bool) {
	clear(last) // drop what the items point to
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

// releaseSlices frees the memory of an empty outbox whose writer is about to wait for a stalled client.
func (o *writeQueue) releaseSlices() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.items) == 0 {
		o.releaseSlicesLocked()
	}
}

func (o *writeQueue) releaseSlicesLocked() { o.items, o.spare = o.recycle(o.items), o.recycle(o.spare) }

// recycle gives an empty room for items to other connections, unless it is small.
func (o *writeQueue) recycle(items []item) (kept []item) {
	if cap(items) <= idleItems {
		return items
	}
	o.slicePool.Put(new(items))
	return nil
}

// releaseUncredited says that n bytes which no link credit bounds were encoded.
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

// finish makes the writer end once it has written everything.
func (o *writeQueue) finish() { o.setAndWake(&o.done) }

// abort makes the writer end at once; what is queued is dropped.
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
