package stomp

import (
	"strconv"
	"strings"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/internal/buffer"
	"warren/mq/format"
)

// encoder converts the items of a writeQueue to frames. It runs on the connection's writer goroutine.
// Each write consists of whole frames.
type encoder struct {
	*frontend.Writer
	config    *Config
	out       *writeQueue
	sessionID string
	buffers   *buffer.Pool
	// framePerWrite is set for WebSocket, whose clients expect one frame in each message.
	framePerWrite bool

	buf     []byte        // used instead of Writer.Buf, because it must grow to hold a whole frame of any size
	headers []wire.Header // scratch
}

// encode writes a batch. It returns link credit to the broker after every frontend.WriteBytes of messages,
// and at the end of the batch.
func (w *encoder) encode(items []item) error {
	w.ReturnCredit() // returns the credit of output that was flushed from the spool since the last batch
	w.buf = w.buffers.Get(2 * frontend.WriteBytes)
	defer func() { w.buffers.Put(w.buf); w.buf = nil }() // an idle connection has no buffer
	messageBytes := 0
	for i := range items {
		it := &items[i]
		memory := it.memoryBytes()
		if it.subscription == nil {
			w.buf = append(w.buf, it.frame...)
		} else {
			w.appendDelivery(it)
		}
		messageBytes += len(it.delivery.Content)
		w.CountUncredited(it.uncreditedBytes)
		*it = item{}
		w.ReleaseMemory(memory)
		last := i == len(items)-1
		if len(w.buf) > 0 && (last || w.framePerWrite || len(w.buf) >= frontend.WriteBytes) {
			if err := w.Send(w.buf); err != nil {
				return err
			}
			w.buf = w.buf[:0]
		}
		if len(w.buf) == 0 && (last || messageBytes >= frontend.WriteBytes) {
			w.ReturnCredit()
			messageBytes = 0
		}
	}
	return nil
}

// appendDelivery encodes a MESSAGE, unless its delivery has gone back to the queue.
func (w *encoder) appendDelivery(it *item) {
	d := &it.delivery
	if it.unacked == nil || !it.unacked.taken.Swap(true) {
		w.appendMessage(it)
		w.out.channel.CountDelivery(it.unacked == nil, d.Redelivered)
	}
	w.CountDelivery(&it.subscription.linkCredit, d.Consumer, len(d.Content))
	if d.Memory != nil {
		d.Memory.Release()
	}
}

func (w *encoder) appendMessage(it *item) {
	s, content := it.subscription, it.delivery.Content
	id := formatMessageID(s.consumerTag, w.sessionID, it.tag)
	h := w.headers[:0]
	if name, ok := strings.CutPrefix(s.consumerTag, idTagPrefix); ok {
		h = append(h, wire.Header{Name: "subscription", Value: name})
	}
	h = append(h,
		wire.Header{Name: "destination", Value: w.config.formatDestination(content.Exchange(), content.RoutingKey())},
		wire.Header{Name: "message-id", Value: id},
		wire.Header{Name: "redelivered", Value: strconv.FormatBool(it.delivery.Redelivered)})
	if s.mode != ackAuto && w.out.version == wire.V12 {
		h = append(h, wire.Header{Name: "ack", Value: id})
	}
	// An AMQP publisher can store a table that does not decode. The body is still delivered.
	if properties, err := format.Decode(content); err == nil {
		h = appendProperties(h, &properties)
	}
	w.buf = w.buffers.Grow(w.buf, len(content)+1024)
	w.buf = wire.Append(w.buf, w.out.version, &wire.Frame{Command: "MESSAGE", Headers: h, Body: content.Body()})
	if clear(h); cap(h) <= scratchCapMax {
		w.headers = h
	}
}
