package stomp

import (
	"strconv"
	"strings"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/internal/buffer"
	"warren/mq"
	"warren/mq/format"
)

// writeBytes is how much output is gathered for one write to the socket.
const writeBytes = 64 << 10

// writer encodes the items of an outbox and writes them to the socket, on its own goroutine.
// Each write consists of whole frames.
type writer struct {
	conn      *frontend.Conn
	config    *Config
	out       *outbox
	session   frontend.Session
	sessionID string
	buffers   *buffer.Pool
	tick      <-chan struct{} // a heartbeat is due unless something was written since the last tick
	// framePerWrite is set for WebSocket, whose clients expect one frame in each message.
	framePerWrite bool

	buf          []byte
	headers      []wire.Header // scratch
	wrote        bool
	credits      map[mq.ConsumerID]credit // of the messages since the last report
	owed         int                      // bytes of these messages
	controlBytes int                      // of the responses since the last report
}

// credit counts messages of one consumer that have left the outbox.
type credit struct{ messages, bytes int }

// run writes until the outbox is finished or the socket fails.
func (w *writer) run() error {
	var items []item
	for {
		var more bool
		var err error
		switch items, more = w.out.take(items, w.conn.Spooled()); {
		case len(items) > 0:
			err = w.writeItems(items)
		case w.conn.Spooled():
			err = w.conn.FlushSpool()
			w.returnCredit()
		case more:
			err = w.wait()
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// wait blocks until there is an item or a heartbeat is due.
func (w *writer) wait() (err error) {
	select {
	case <-w.out.wake:
	case <-w.tick:
		if !w.wrote {
			_, err = w.conn.Write([]byte(wire.Heartbeat))
		}
		w.wrote = false
	}
	return err
}

func (w *writer) writeItems(items []item) error {
	w.buf = w.buffers.Get(2 * writeBytes)
	defer func() { w.buffers.Put(w.buf); w.buf = nil }() // an idle connection has no buffer
	for i := range items {
		it := &items[i]
		bytes := it.memoryBytes()
		if it.subscription == nil {
			w.buf = append(w.buf, it.frame...)
		} else {
			w.appendDelivery(it)
		}
		w.controlBytes += it.controlBytes
		*it = item{}
		w.out.memory.Release(bytes)
		last := i == len(items)-1
		if len(w.buf) > 0 && (last || w.framePerWrite || len(w.buf) >= writeBytes) {
			// While the socket blocks, no credit is returned, so deliveries stop.
			if err := w.conn.WriteOutput(w.buf); err != nil {
				return err
			}
			w.buf, w.wrote = w.buf[:0], true
		}
		if len(w.buf) == 0 && (last || w.owed >= writeBytes) {
			w.returnCredit()
		}
	}
	return nil
}

// appendDelivery encodes a MESSAGE, unless its delivery has gone back to the queue.
func (w *writer) appendDelivery(it *item) {
	d := &it.delivery
	if it.unacked == nil || !it.unacked.claimed.Swap(true) {
		w.appendMessage(it)
		w.out.channel.CountDelivery(it.unacked == nil, d.Redelivered)
	}
	if w.credits == nil {
		w.credits = map[mq.ConsumerID]credit{}
	}
	c := w.credits[d.Consumer]
	w.credits[d.Consumer] = credit{c.messages + 1, c.bytes + len(d.Content)}
	w.owed += len(d.Content)
	if d.Memory != nil {
		d.Memory.Release()
	}
}

func (w *writer) appendMessage(it *item) {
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
	if clear(h); cap(h) <= itemsKept {
		w.headers = h
	}
}

// returnCredit lets the broker send more messages in place of those that the socket has taken, and the
// reader cause more responses. It does nothing while output is spooled.
func (w *writer) returnCredit() {
	if w.conn.Spooled() {
		return
	}
	w.out.release(w.controlBytes)
	for consumer, c := range w.credits {
		w.session.Drained(consumer, c.messages, c.bytes)
	}
	clear(w.credits)
	w.owed, w.controlBytes = 0, 0
}
