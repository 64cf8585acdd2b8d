package amqp

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// deliveryState tracks a channel's consumers and deliveries. It is guarded by the writeQueue's lock.
type deliveryState struct {
	lastTag       uint64
	unacked       frontend.UnackedSet[struct{}]
	hadRevocation atomic.Bool          // it can be read without the lock
	consumers     map[string]*consumer // started consumers, by tag
	hasNewQos     bool                 // no consumer has started since the last basic.qos
	qosWait       *qosWait             // nil unless a wait is running
	// globalPrefetch is the channel-wide prefetch count (basic.qos global), or 0. See enforceLimit.
	globalPrefetch int
	overdue        overduePlaces // they count against globalPrefetch too
	limiterWake    chan struct{} // wakes enforceLimit; nil if it is not running
	throttled      bool          // the credit of at least one consumer is below globalPrefetch
	// parkedDeliveries holds the deliveries that are delayed because they would exceed globalPrefetch, oldest
	// first. The consumers' credit bounds its length.
	parkedDeliveries []parkedDelivery
	lastUnparkTime   time.Time // when a parked delivery was last sent
	// orphans are deliveries that arrived after their channel or consumer ended. They must be requeued.
	orphans []mq.Held
	closed  bool
	// While the client deletes a queue, basic.cancel for its consumers is deferred until after delete-ok.
	// That is RabbitMQ's order, which clients expect.
	deferringCancels bool
	deferredCancels  []item
}

type parkedDelivery struct {
	consumer *consumer
	delivery mq.Delivery
	parkedAt time.Time
}

// deliver queues a delivery for the writer, or holds it until it can be sent.
func (o *writeQueue) deliver(c *consumer, d *mq.Delivery) {
	o.Lock()
	defer o.Unlock()
	state := &c.ch.deliveries
	switch {
	case state.closed || c.ended:
		if !c.noAck {
			state.orphans = append(state.orphans, d.Held())
		}
	case !c.started: // before basic.consume-ok
		c.earlyDeliveries = append(c.earlyDeliveries, *d)
		o.memory.Add(memoryBytes(d.Content))
	case state.mustPark(c):
		o.park(c, d)
	default:
		o.queueDelivery(c, d)
	}
}

// mustPark reports whether the channel-wide limit delays a delivery to c. No-ack consumers are not limited.
func (state *deliveryState) mustPark(c *consumer) bool {
	return !c.noAck && (len(state.parkedDeliveries) > 0 || state.globalPrefetch > 0 && state.placesTaken() >= state.globalPrefetch)
}

// park holds a delivery until the limit allows it.
func (o *writeQueue) park(c *consumer, d *mq.Delivery) {
	state := &c.ch.deliveries
	o.memory.Add(memoryBytes(d.Content))
	state.parkedDeliveries = append(state.parkedDeliveries, parkedDelivery{c, *d, time.Now()})
	if len(state.parkedDeliveries) == 1 {
		state.wakeLimiter()
	}
}

// queueDelivery assigns a tag to a delivery and queues it. The caller holds the lock.
func (o *writeQueue) queueDelivery(c *consumer, d *mq.Delivery) {
	state := &c.ch.deliveries
	state.lastTag++
	if !c.noAck {
		state.unacked.Add(state.lastTag, d.Held(), true, struct{}{})
	}
	c.lastTag = state.lastTag
	o.add(&item{
		kind: itemDeliver, redelivered: d.Redelivered, channel: c.ch.number,
		tag: state.lastTag, consumerID: d.Consumer, queue: d.Queue, seq: d.Seq, stamp: d.Stamp, content: d.Content, memory: d.Memory, consumer: c,
	})
}

// queueGetOk queues the response to basic.get.
func (o *writeQueue) queueGetOk(ch *channel, d *mq.Delivery, noAck bool) {
	o.Lock()
	defer o.Unlock()
	state := &ch.deliveries
	state.lastTag++
	ch.CountGet(noAck, d.Redelivered)
	if !noAck {
		state.unacked.Add(state.lastTag, d.Held(), false, struct{}{})
	}
	o.add(&item{
		kind: itemGetOk, redelivered: d.Redelivered, noAck: noAck, channel: ch.number,
		tag: state.lastTag, content: d.Content, remainingMessages: d.Remaining, queue: d.Queue, seq: d.Seq, stamp: d.Stamp, lineageHash: ch.link.lineageHash,
	})
}

// releaseParked sends the parked deliveries that the channel-wide limit allows. The caller holds the lock.
func (o *writeQueue) releaseParked(state *deliveryState) {
	n := 0
	for n < len(state.parkedDeliveries) && !state.closed && (state.globalPrefetch == 0 || state.placesTaken() < state.globalPrefetch) {
		o.queueDelivery(state.parkedDeliveries[n].consumer, &state.parkedDeliveries[n].delivery)
		o.releaseMemory(&state.parkedDeliveries[n].delivery)
		n++
	}
	if n > 0 {
		state.lastUnparkTime = time.Now()
	}
	clear(state.parkedDeliveries[:n])
	if state.parkedDeliveries = state.parkedDeliveries[n:]; len(state.parkedDeliveries) == 0 {
		state.parkedDeliveries = nil
	}
	if state.throttled {
		state.wakeLimiter()
	}
}

// markSettled marks the deliveries that a settlement covers and appends them to dst. It returns false if the
// tag is unknown.
func (o *writeQueue) markSettled(ch *channel, tag uint64, multiple bool, dst []mq.Held) ([]mq.Held, bool) {
	o.Lock()
	defer o.Unlock()
	return ch.deliveries.unacked.Mark(tag, multiple, dst)
}

// heldQueues returns the queues of the deliveries that a settlement would cover.
func (o *writeQueue) heldQueues(ch *channel, tag uint64, multiple bool) map[mq.QueueID]bool {
	o.Lock()
	defer o.Unlock()

	first, last := tag, tag
	if multiple {
		first, last = 0, cmp.Or(tag, math.MaxUint64)
	}

	queues := map[mq.QueueID]bool{}
	for h := range ch.deliveries.unacked.Held(first, last) {
		queues[h.Queue] = true
	}
	return queues
}

// removeSettled removes the n most recently marked deliveries, and releases parked ones in their place.
func (o *writeQueue) removeSettled(ch *channel, n int) {
	o.Lock()
	defer o.Unlock()
	ch.deliveries.unacked.RemoveMarked(n)
	o.releaseParked(&ch.deliveries)
}

// takeRevoked removes and returns the revoked deliveries that a settlement covers.
func (o *writeQueue) takeRevoked(ch *channel, tag uint64, multiple bool) []mq.Held {
	if !ch.deliveries.hadRevocation.Load() {
		return nil
	}
	o.Lock()
	defer o.Unlock()

	first, last := tag, tag
	if multiple {
		first, last = 0, cmp.Or(tag, math.MaxUint64)
	}
	late := ch.deliveries.unacked.TakeRevoked(first, last, nil)
	o.freeOverduePlaces(&ch.deliveries, late)
	return late
}

// unmarkSettled undoes markSettled, for tx.rollback.
func (o *writeQueue) unmarkSettled(ch *channel) {
	o.Lock()
	defer o.Unlock()
	ch.deliveries.unacked.Unmark()
}

// revoke removes deliveries that the broker revoked from a consumer, whether or not they were sent. It returns how
// many the client will not get.
func (o *writeQueue) revoke(c *consumer, seqs []mq.Seq, forgottenAfter time.Duration) (unsent int) {
	seqs = slices.Sorted(slices.Values(seqs))
	o.Lock()
	defer o.Unlock()
	drop := func(d *mq.Delivery) bool {
		_, found := slices.BinarySearch(seqs, d.Seq)
		if found {
			o.dropUnsent(c, d)
			unsent++
		}
		return found
	}
	state := &c.ch.deliveries
	c.earlyDeliveries = slices.DeleteFunc(c.earlyDeliveries, func(d mq.Delivery) bool { return drop(&d) })
	state.parkedDeliveries = slices.DeleteFunc(state.parkedDeliveries, func(p parkedDelivery) bool { return p.consumer == c && drop(&p.delivery) })

	// The writer sets encodedTag and then reads hasRevokedTags. With the opposite order here, it checks each later tag.
	c.hasRevokedTags.Store(true)
	encodedTag, sent := c.encodedTag.Load(), 0
	state.unacked.Revoke(c.id, seqs, func(tag uint64, _ struct{}) {
		if tag <= encodedTag {
			sent++
			return
		}
		c.revokedTags = append(c.revokedTags, tag)
		unsent++
	})
	slices.Sort(c.revokedTags)
	c.hasRevokedTags.Store(len(c.revokedTags) > 0)

	state.hadRevocation.Store(true)
	o.keepOverduePlaces(c, sent, forgottenAfter)
	o.releaseParked(state)
	return unsent
}

// isRevoked reports whether the broker revoked the delivery that the writer is about to encode. The writer
// skips such a delivery: another consumer may have it, and the message's redelivery could time out while it
// waits behind the obsolete copy.
func (o *writeQueue) isRevoked(c *consumer, tag uint64) bool {
	c.encodedTag.Store(tag)
	if !c.hasRevokedTags.Load() {
		return false
	}
	o.Lock()
	defer o.Unlock()
	i, found := slices.BinarySearch(c.revokedTags, tag)
	if found {
		c.ch.deliveries.unacked.ForgetRevoked(tag)
	}
	if c.revokedTags = c.revokedTags[i:]; len(c.revokedTags) == 0 {
		c.revokedTags = nil
		c.hasRevokedTags.Store(false)
	}
	return found
}

// releaseMemory releases the memory charged for a delivery while it was in earlyDeliveries or
// parkedDeliveries.
func (o *writeQueue) releaseMemory(d *mq.Delivery) { o.memory.Release(memoryBytes(d.Content)) }

// dropUnsent discards a held delivery that will not be sent. It queues an item that makes the writer return
// the delivery's link credit to the broker. The caller holds the lock.
func (o *writeQueue) dropUnsent(c *consumer, d *mq.Delivery) {
	o.add(&item{kind: itemDropped, consumerID: d.Consumer, content: d.Content, consumer: c})
	o.releaseMemory(d)
}

func (o *writeQueue) takeOrphans(ch *channel) []mq.Held {
	o.Lock()
	defer o.Unlock()
	orphans := ch.deliveries.orphans
	ch.deliveries.orphans = nil
	return orphans
}

// drainDeliveries removes and returns the channel's unacknowledged and unsent deliveries, each oldest first.
func (o *writeQueue) drainDeliveries(ch *channel) (held, unsent []mq.Held) {
	o.Lock()
	defer o.Unlock()
	state := &ch.deliveries
	state.unacked.Drain(func(h mq.Held, _ struct{}) { held = append(held, h) })
	for _, p := range state.parkedDeliveries {
		unsent = append(unsent, p.delivery.Held())
		o.releaseMemory(&p.delivery)
	}
	unsent = append(unsent, state.orphans...)
	state.parkedDeliveries, state.orphans = nil, nil
	state.overdue.stopTimer()
	return held, unsent
}

// startConsumer registers a consumer under its tag. It queues consumeOk, if not nil, and then the deliveries
// that arrived before the consumer started.
func (o *writeQueue) startConsumer(c *consumer, id mq.ConsumerID, consumeOk wire.Method) {
	o.Lock()
	defer o.Unlock()
	if c.ch.deliveries.closed {
		o.clearEarlyDeliveriesLocked(c)
		return
	}
	state := &c.ch.deliveries
	if state.consumers == nil {
		state.consumers = map[string]*consumer{}
	}
	state.consumers[c.tag] = c
	c.id, c.started = id, true
	if consumeOk != nil {
		o.add(&item{channel: c.ch.number, method: consumeOk, consumer: c})
	}
	for i := range c.earlyDeliveries {
		if d := &c.earlyDeliveries[i]; state.mustPark(c) {
			o.park(c, d)
		} else {
			o.queueDelivery(c, d)
		}
	}
	o.clearEarlyDeliveriesLocked(c)
	if c.cancelledEarly {
		o.handleBrokerCancel(c)
	}
}

// markCancelling records that the client is cancelling c, so that a cancellation by the broker is not
// forwarded.
func (o *writeQueue) markCancelling(c *consumer) {
	o.Lock()
	defer o.Unlock()
	c.cancelling = true
}

// handleBrokerCancel removes a consumer that the broker cancelled. It sends basic.cancel if the client
// supports that and is not cancelling the consumer itself. The caller holds the lock.
func (o *writeQueue) handleBrokerCancel(c *consumer) {
	o.removeConsumer(c)
	state := &c.ch.deliveries
	if state.closed || !c.supportsCancelNotify || c.cancelling {
		return
	}
	cancel := item{channel: c.ch.number, method: &wire.BasicCancel{ConsumerTag: c.tag, NoWait: true}}
	if state.deferringCancels {
		state.deferredCancels = append(state.deferredCancels, cancel)
		return
	}
	o.add(&cancel)
}

// deferCancels delays basic.cancel for a channel's consumers until flushCancels.
func (o *writeQueue) deferCancels(ch *channel) {
	o.Lock()
	defer o.Unlock()
	ch.deliveries.deferringCancels = true
}

func (o *writeQueue) flushCancels(ch *channel) {
	o.Lock()
	defer o.Unlock()
	state := &ch.deliveries
	if !state.closed {
		for _, cancel := range state.deferredCancels {
			o.add(&cancel)
		}
	}
	state.deferringCancels, state.deferredCancels = false, nil
}

// removeConsumer ends a consumer and turns its unsent deliveries into orphans. The caller holds the lock.
func (o *writeQueue) removeConsumer(c *consumer) {
	state := &c.ch.deliveries
	if state.consumers[c.tag] == c {
		delete(state.consumers, c.tag)
	}
	if c.started && !c.ended {
		c.ch.RemoveConsumer(c.id)
	}
	c.ended = true
	for i := range c.earlyDeliveries {
		if !c.noAck {
			state.orphans = append(state.orphans, c.earlyDeliveries[i].Held())
		}
	}
	o.clearEarlyDeliveriesLocked(c)
	o.moveParkedToOrphansLocked(c)
}

// clearEarlyDeliveries discards the early deliveries of a consumer that failed to start.
func (o *writeQueue) clearEarlyDeliveries(c *consumer) {
	o.Lock()
	defer o.Unlock()
	o.clearEarlyDeliveriesLocked(c)
}

func (o *writeQueue) clearEarlyDeliveriesLocked(c *consumer) {
	for i := range c.earlyDeliveries {
		o.releaseMemory(&c.earlyDeliveries[i])
	}
	c.earlyDeliveries = nil
}

// moveParkedToOrphans moves a consumer's parked deliveries to the channel's orphans, to be requeued.
func (o *writeQueue) moveParkedToOrphans(c *consumer) {
	o.Lock()
	defer o.Unlock()
	o.moveParkedToOrphansLocked(c)
}

func (o *writeQueue) moveParkedToOrphansLocked(c *consumer) {
	state := &c.ch.deliveries
	state.parkedDeliveries = slices.DeleteFunc(state.parkedDeliveries, func(p parkedDelivery) bool {
		if p.consumer == c {
			state.orphans = append(state.orphans, p.delivery.Held())
			o.releaseMemory(&p.delivery)
		}
		return p.consumer == c
	})
}

// hasEnded reports whether the client or the broker has ended c.
func (o *writeQueue) hasEnded(c *consumer) bool {
	o.Lock()
	defer o.Unlock()
	return c.ended
}

func (o *writeQueue) endConsumer(c *consumer) {
	o.Lock()
	defer o.Unlock()
	o.removeConsumer(c)
}

// findConsumer returns the consumer with the given tag, or nil.
func (o *writeQueue) findConsumer(ch *channel, tag string) *consumer {
	o.Lock()
	defer o.Unlock()
	return ch.deliveries.consumers[tag]
}

// allConsumers returns the channel's consumers in unspecified order.
func (o *writeQueue) allConsumers(ch *channel) []*consumer {
	o.Lock()
	defer o.Unlock()
	all := make([]*consumer, 0, len(ch.deliveries.consumers))
	for _, c := range ch.deliveries.consumers {
		all = append(all, c)
	}
	return all
}

// markInTransaction is like markSettled. It also reports whether the settlement may cover a delivery that an atomic
// transaction needs, and that was revoked.
func (o *writeQueue) markInTransaction(ch *channel, tag uint64, multiple bool, dst []mq.Held) (held []mq.Held, lost, ok bool) {
	o.Lock()
	defer o.Unlock()
	lost = ch.deliveries.unacked.MayCoverAtomicRevocation(tag, multiple)
	held, ok = ch.deliveries.unacked.Mark(tag, multiple, dst)
	return held, lost, ok
}
