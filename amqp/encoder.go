package amqp

import (
	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/format"
)

// encoder converts the items of a writeQueue to frames. It runs on the goroutine that has the Writer.
type encoder struct {
	*frontend.Writer
	out           *writeQueue
	frameMax      uint32
	isLink        bool
	keepsEncoding bool

	outOfOrderTrackers []*confirmTracker // the trackers that have unsent out-of-order confirms
	encodeOutOfOrder   func()            // encodeOutOfOrderConfirms, allocated once
}

func newEncoder(c *conn) *encoder {
	w := &encoder{Writer: c.out.Writer(), out: c.out, frameMax: c.frameMax, isLink: c.isLink(), keepsEncoding: c.caps.keepsEncoding}
	w.encodeOutOfOrder = w.encodeOutOfOrderConfirms
	return w
}

// encode encodes a batch, flushing whenever the buffer is full.
func (w *encoder) encode(batch []item) error {
	w.AcquireBuffer()
	var memory int64
	for i := range batch {
		it := &batch[i]
		if err := w.encodeItem(it); err != nil {
			return err
		}
		memory += memoryBytes(it.content)
		it.content, it.memory = nil, nil
		if len(w.Buf) >= frontend.WriteBytes {
			w.ReleaseMemory(memory)
			memory = 0
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
	w.ReleaseMemory(memory)
	w.ReleaseUncredited()
	return nil
}

func (w *encoder) encodeItem(it *item) (err error) {
	switch it.kind {
	case itemMethod:
		w.CountUncredited(frontend.ItemBytes)
		if it.confirms != nil { // the channel's last method
			w.Buf, _ = it.confirms.appendInOrder(w.Buf)
			w.Buf = it.confirms.appendOutOfOrder(w.Buf)
			it.confirms.close()
		}
		w.Buf = wire.AppendMethod(w.Buf, it.channel, it.method)
	case itemDeliver:
		switch {
		case w.out.isRevoked(it.consumer, it.tag):
		case w.isLink:
			err = w.encodeDeliverForLink(*it)
		default:
			err = w.encodeDeliver(it)
		}
		w.CountDelivery(&it.consumer.linkCredit, it.consumerID, len(it.content))
		if it.memory != nil { // the content has been copied to w.Buf
			it.memory.Release()
		}
	case itemDropped:
		w.CountDelivery(&it.consumer.linkCredit, it.consumerID, len(it.content))
	case itemGetOk:
		w.CountUncredited(frontend.ItemBytes + len(it.content))
		if w.isLink {
			return w.encodeGetOkForLink(*it)
		}
		return w.encodeGetOk(it)
	case itemReturn:
		w.CountUncredited(frontend.ItemBytes + len(it.content))
		w.Buf = wire.AppendReturn(w.Buf, it.channel, mq.NoRoute, "NO_ROUTE", it.content.Exchange(), it.content.RoutingKey())
		if err := w.encodeContent(it); err != nil {
			return err
		}
		if it.tag != 0 { // confirm only now, so that basic.return precedes the ack
			it.confirms.Confirm(it.tag, mq.Confirmed)
		}
	case itemConfirms:
		var more bool
		if w.Buf, more = it.confirms.appendInOrder(w.Buf); more {
			w.outOfOrderTrackers = append(w.outOfOrderTrackers, it.confirms)
			w.Deferred = w.encodeOutOfOrder
		}
	}
	return err
}

func (w *encoder) encodeDeliver(it *item) error {
	it.consumer.ch.CountDelivery(it.consumer.noAck, it.redelivered)
	w.Buf = wire.AppendDeliver(w.Buf, it.channel, it.consumer.tag, it.tag, it.redelivered, it.content.Exchange(), it.content.RoutingKey())
	return w.encodeContent(it)
}

func (w *encoder) encodeGetOk(it *item) error {
	w.Buf = wire.AppendGetOk(w.Buf, it.channel, it.tag, it.redelivered, it.content.Exchange(), it.content.RoutingKey(), it.remainingMessages)
	return w.encodeContent(it)
}

// encodeContent encodes the header and the body.
func (w *encoder) encodeContent(it *item) error {
	if w.keepsEncoding && it.kind != itemReturn && format.IsAMQP10(it.content) {
		return w.encodeAMQP10Content(it)
	}
	return w.encodeBasicContent(it)
}

func (w *encoder) encodeBasicContent(it *item) error {
	body := it.content.Body()
	w.Buf = wire.AppendHeader(w.Buf, it.channel, classBasic, uint64(len(body)), format.Properties091(it.content))
	return w.encodeBody(it, body)
}

// encodeBody encodes a body or a part of one, flushing between the frames if it is large.
func (w *encoder) encodeBody(it *item, body []byte) error {
	chunk := int(w.frameMax) - wire.FrameOverhead
	for len(body) > chunk {
		w.Buf = wire.AppendBody(w.Buf, it.channel, body[:chunk], w.frameMax)
		body = body[chunk:]
		if len(w.Buf) < frontend.WriteBytes {
			continue
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	w.Buf = wire.AppendBody(w.Buf, it.channel, body, w.frameMax)
	return nil
}

// encodeOutOfOrderConfirms encodes the confirms that were delayed because an earlier tag was pending.
func (w *encoder) encodeOutOfOrderConfirms() {
	for _, c := range w.outOfOrderTrackers {
		w.AcquireBuffer()
		w.Buf = c.appendOutOfOrder(w.Buf)
	}
	clear(w.outOfOrderTrackers)
	w.outOfOrderTrackers = w.outOfOrderTrackers[:0]
}
