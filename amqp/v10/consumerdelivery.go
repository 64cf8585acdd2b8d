package v10

import (
	"context"
	"slices"
	"sync"

	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10"
)

// Deliver implements mq.Sink.
func (k *consumerLink) Deliver(d mq.Delivery) {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	f := &k.flow
	f.received++
	if k.canSendLocked() {
		if k.queueDeliveryLocked(&d, f.received) {
			f.credit, f.deliveryCount = f.credit-1, f.deliveryCount+1
			k.queuedBytes += len(d.Content)
			k.countQueuedLocked()
			k.queued.Add(f.received, d.Held(), false, struct{}{})
			return
		}
		f.credit = 0 // the link has ended; a further grant would fetch the returned delivery again and again
	}
	k.addSurplusLocked(&d)
	if d.Memory != nil {
		d.Memory.Release()
	}
}

// canSendLocked reports whether the link takes another delivery.
func (k *consumerLink) canSendLocked() bool {
	switch {
	case k.flow.credit == 0:
		return false
	case k.directReplies: // their sender is not slowed down, and they wait for the window in memory
		return k.queuedBytes < waitingRepliesBytesMax || k.session.output.remainingWindow() > 0
	}
	return !k.flow.stopping && len(k.flow.surplus) == 0 // a delivery must not overtake the surplus
}

// Revoked implements mq.Revoker. The client is told that the deliveries are released.
func (k *consumerLink) Revoked(seqs []mq.Seq) {
	seqs = slices.Sorted(slices.Values(seqs))
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	k.session.deliveries.unsettled.Revoke(k.id, seqs, func(id uint64, _ *consumerLink) {
		k.unsettledCount--
		k.session.releaseRevokedLocked(id)
	})
	k.queued.Revoke(k.id, seqs, func(tag uint64, _ struct{}) { k.queued.ForgetRevoked(tag) })
}

// beginTransfer encodes the head of a queued delivery, and records that the client has it. A delivery that was
// revoked meanwhile is sent and then released, because flows that count it may be queued behind it.
func (k *consumerLink) beginTransfer(it *item, id uint64, scratch []byte) (m outgoingMessage, ok bool) {
	d := &it.delivery
	head, body, footer := amqp10.AppendHead(scratch, d.Content, d.Redelivered)
	m = outgoingMessage{head: head, body: body, footer: footer, settled: k.presettled}
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	if size := uint64(m.size()); k.maxMessageSize > 0 && size > k.maxMessageSize && !k.stopped {
		k.stopped = true
		k.fail(wire.Errorf(wire.MessageSizeExceeded, "the next message has %d bytes, and the link's max-message-size is %d", size, k.maxMessageSize))
	}
	k.queuedBytes -= len(d.Content)
	k.countBegunLocked()
	if k.isEndingLocked() {
		return m, false
	}
	m.mayAbort = k.presettled && !k.directReplies && m.size() > k.conn.outgoingFrameMax-transferBytesMax
	var taken [1]mq.Held
	revoked := !m.mayAbort && len(k.queued.Take(it.tag, taken[:0])) == 0
	deliveries := &k.session.deliveries
	deliveries.newestID = id
	switch {
	case k.directReplies, m.mayAbort:
	case k.presettled:
		k.written.held = append(k.written.held, d.Held())
	case revoked:
		deliveries.unsettled.AddRevoked(id, d.Held(), k)
		k.session.releaseRevokedLocked(id)
	default:
		deliveries.unsettled.Add(id, d.Held(), false, k)
		k.unsettledCount++
	}
	k.session.channel.CountDelivery(k.presettled, d.Redelivered)
	return m, true
}

func (k *consumerLink) isEndingLocked() bool {
	return k.stopped || k.detached || k.conn.out.IsClosingLocked()
}

// completeTransfer records that the client has a settled message of several frames. Until then the delivery stays
// in queued, so that it goes back to its queue if the link ends while the session's window is closed.
func (k *consumerLink) completeTransfer(it *item) bool {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	if k.isEndingLocked() {
		return false
	}
	k.written.held = k.queued.Take(it.tag, k.written.held)
	return true
}

// endTransfer counts a delivery that has left the write queue.
func (k *consumerLink) endTransfer(w *encoder, it *item, sent bool) {
	w.CountDelivery(&k.linkCredit, it.delivery.Consumer, len(it.delivery.Content)+it.spooledBytes)
	if sent && k.presettled && !k.directReplies && !k.written.flushPending {
		k.written.flushPending = true
		w.afterWrite(afterWrite{&k.written})
	}
}

// writtenDeliveries acknowledges the deliveries of a settled link.
type writtenDeliveries struct {
	link         *consumerLink
	held         []mq.Held // guarded by the write queue's lock
	flushPending bool      // belongs to the writer

	// flushMu makes the end of the link wait for the writer's acknowledgements. Otherwise the end of the
	// connection could requeue messages that the client has.
	flushMu sync.Mutex
	spare   []mq.Held
}

func (w *writtenDeliveries) flush() {
	k := w.link
	w.flushMu.Lock()
	defer w.flushMu.Unlock()
	k.conn.out.Lock()
	held := w.held
	w.held = w.spare[:0]
	k.conn.out.Unlock()
	if w.spare = held; len(held) > 0 {
		k.logFailure("acknowledge settled deliveries", k.settle(context.Background(), mq.Ack, held))
		k.conn.broker.Flush()
	}
}

// afterWrite is the writer's call of writtenDeliveries.flush.
type afterWrite struct{ written *writtenDeliveries }

func (a afterWrite) flush() {
	a.written.flushPending = false
	a.written.flush()
}
