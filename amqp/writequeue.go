package amqp

import (
	"warren/amqp/wire"
	"warren/frontend"
	"warren/internal/budget"
	"warren/mq"
)

// writeQueue holds all output of a connection. Deliveries are bounded by their consumers' link
// credit. Confirms take one item per channel. Replies, returns and basic.get messages are bounded by
// frontend.UncreditedBytesMax.
//
// Its lock also guards each channel's deliveryState, so that a delivery gets its tag and its position in the
// queue atomically.
type writeQueue struct {
	*frontend.WriteQueue[item]
	memory *budget.Meter // counts the deliveries that a consumer or channel holds back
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
	kind              itemKind
	redelivered       bool
	noAck             bool // for itemGetOk
	channel           uint16
	remainingMessages uint32
	stamp             uint32
	tag               uint64
	consumerID        mq.ConsumerID
	queue             mq.QueueID
	seq               mq.Seq
	content           mq.Content
	memory            mq.Memory // the buffer that holds content; may be nil
	consumer          *consumer
	lineageHash       *lineageHash // for itemGetOk; nil unless a link requested message identities
	confirms          *confirmTracker
	method            wire.Method
}

// mustBeSent reports whether the item must be written even if the connection is closing. That applies to a
// no-ack message, which its queue has already removed, and to the basic.consume-ok that must precede it.
func (it *item) mustBeSent() bool {
	return it.kind == itemGetOk && it.noAck || (it.kind == itemDeliver || it.kind == itemMethod) && it.consumer != nil && it.consumer.noAck
}

// add appends an item. A closing queue accepts only items that must be sent. The caller holds the lock.
func (o *writeQueue) add(it *item) {
	if !o.IsClosingLocked() || it.mustBeSent() {
		o.addEvenIfClosing(it)
	}
}

func (o *writeQueue) addEvenIfClosing(it *item) {
	if !o.AddLocked(it, len(it.content), memoryBytes(it.content)) {
		return
	}
	switch it.kind {
	case itemMethod, itemGetOk, itemReturn:
		o.AddUncredited(frontend.ItemBytes + len(it.content))
	}
}

// memoryBytes returns the size of an item or a delivery in the node's memory budget.
func memoryBytes(c mq.Content) int64 { return frontend.ItemBytes + int64(len(c)) }

// queueMethod queues a method regardless of the state of its channel.
func (o *writeQueue) queueMethod(channel uint16, m wire.Method) {
	o.Lock()
	defer o.Unlock()
	o.add(&item{channel: channel, method: m})
}

func (o *writeQueue) isClosing() bool {
	o.Lock()
	defer o.Unlock()
	return o.IsClosingLocked()
}

// queueFinal queues the connection's last method: close or close-ok.
func (o *writeQueue) queueFinal(m wire.Method) {
	o.Lock()
	defer o.Unlock()
	o.addEvenIfClosing(&item{method: m})
	o.SealLocked()
}

// reply queues a method on a channel, unless the channel has closed.
func (o *writeQueue) reply(ch *channel, m wire.Method) {
	o.Lock()
	defer o.Unlock()
	if !ch.deliveries.closed {
		o.add(&item{channel: ch.number, method: m})
	}
}

// closeChannel queues the last method of a channel: close or close-ok. Later deliveries become orphans.
func (o *writeQueue) closeChannel(ch *channel, m wire.Method) {
	o.Lock()
	defer o.Unlock()
	if ch.deliveries.closed {
		return
	}
	ch.deliveries.closed = true
	ch.deliveries.wakeLimiter()
	o.add(&item{channel: ch.number, method: m, confirms: ch.confirms})
}

// queueReturn queues a basic.return for an unroutable message. A non-zero tag is confirmed after it.
func (o *writeQueue) queueReturn(ch *channel, content mq.Content, tag uint64) {
	o.Lock()
	defer o.Unlock()
	if !ch.deliveries.closed {
		ch.CountReturn()
		o.add(&item{kind: itemReturn, channel: ch.number, content: content, tag: tag, confirms: ch.sharedConfirms.Load()})
	}
}

// queueConfirms notifies the writer that c has unsent outcomes.
func (o *writeQueue) queueConfirms(c *confirmTracker) {
	o.Lock()
	defer o.Unlock()
	if !c.ch.deliveries.closed {
		o.add(&item{kind: itemConfirms, channel: c.ch.number, confirms: c})
	}
}
