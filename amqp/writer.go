package amqp

import (
	"sync"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

const (
	// writeBytes is the buffer size at which the writer flushes to the socket.
	writeBytes = 64 << 10
	// drainedMessages and drainedBytes are the amounts written for a consumer at which its link credit is
	// returned to the broker. Credit is also returned when the queue is empty.
	drainedMessages = 64
	drainedBytes    = 256 << 10
)

// writer owns a connection's output. It runs on its own goroutine.
type writer struct {
	out      *writeQueue
	conn     *frontend.Conn
	buffers  *sync.Pool
	session  frontend.Session
	frameMax uint32
	isLink   bool
	tick     <-chan struct{} // on each tick a heartbeat is sent, unless other output was; nil without heartbeats

	pooled         *[]byte // the pool entry that backs buf
	buf            []byte
	wroteSinceTick bool
	uncredited     int64 // encoded bytes that link credit does not bound, not yet released
	// outOfOrder lists the confirms that have unsent out-of-order outcomes.
	outOfOrder []*confirms
	// pendingCredit lists the consumers with encoded deliveries that are not yet reported to the broker.
	pendingCredit []*consumer
}

func newWriter(c *conn) *writer {
	return &writer{out: c.out, conn: c.Conn, buffers: &c.protocol.buffers, session: c.session, frameMax: c.frameMax, isLink: c.isLink()}
}

// run writes until the queue is finished. It returns false if the socket fails.
func (w *writer) run() bool {
	defer w.releaseBuffer()
	defer w.out.abort() // also releases goroutines in waitNotFull
	var batch []item
	for {
		var parked, finished bool
		batch, parked, finished = w.out.takeBatch(batch, len(w.buf) == 0 && len(w.outOfOrder) == 0 && len(w.pendingCredit) == 0 && w.uncredited == 0 && !w.conn.Spooled())
		switch {
		case len(batch) > 0:
			if !w.encode(batch) {
				return false
			}
		case parked:
			w.releaseBuffer()
			select {
			case <-w.out.wake:
			case <-w.tick:
				w.heartbeat()
			}
		default: // the queue is empty: do the deferred work
			w.writeOutOfOrderConfirms()
			if !w.flush() {
				return false
			}
			if w.conn.Spooled() {
				if !w.flushSpool() {
					return false
				}
				continue
			}
			w.releaseUncredited()
			w.returnCredit(true)
			if finished {
				return true
			}
		}
	}
}

func (w *writer) heartbeat() {
	if !w.wroteSinceTick {
		w.acquireBuffer()
		w.buf = wire.AppendHeartbeat(w.buf)
	}
	w.wroteSinceTick = false
}

// encode encodes a batch, flushing whenever the buffer is full. It returns false if the socket fails.
func (w *writer) encode(batch []item) bool {
	w.acquireBuffer()
	w.wroteSinceTick = true
	for len(batch) > 0 {
		n, ok := 0, true
		for ; ok && n < len(batch) && len(w.buf) < writeBytes; n++ {
			ok = w.encodeItem(&batch[n])
		}
		w.out.releaseItems(batch[:n])
		if batch = batch[n:]; !ok || len(w.buf) >= writeBytes && !w.flush() {
			w.out.releaseItems(batch)
			return false
		}
	}
	if !w.conn.Spooled() {
		w.releaseUncredited()
	}
	return true
}

// releaseUncredited lets the reader queue more output.
func (w *writer) releaseUncredited() {
	w.out.releaseUncredited(w.uncredited)
	w.uncredited = 0
}

// flushSpool waits until the socket accepts the spooled output. It returns false if the socket fails.
func (w *writer) flushSpool() bool {
	w.releaseBuffer()
	w.out.releaseSlices()
	if w.conn.FlushSpool() != nil {
		w.conn.CloseSocket()
		return false
	}
	return true
}

func (w *writer) encodeItem(it *item) bool {
	switch it.kind {
	case itemMethod:
		w.uncredited += itemBytes
		if it.confirms != nil { // the channel's last method
			w.buf, _ = it.confirms.appendInOrder(w.buf)
			w.buf = it.confirms.appendOutOfOrder(w.buf)
			it.confirms.close()
		}
		w.buf = wire.AppendMethod(w.buf, it.channel, it.method)
	case itemDeliver:
		ok := true
		switch {
		case w.out.isRecalled(it.consumer, it.tag):
		case w.isLink:
			ok = w.deliverToLink(*it)
		default:
			ok = w.encodeDeliver(it)
		}
		w.addPendingCredit(it)
		if it.memory != nil { // buf has a copy
			it.memory.Release()
		}
		return ok
	case itemDropped:
		w.addPendingCredit(it)
	case itemGetOk:
		w.uncredited += itemBytes + int64(len(it.content))
		if w.isLink {
			return w.encodeGetOkForLink(*it)
		}
		return w.encodeGetOk(it)
	case itemReturn:
		w.uncredited += itemBytes + int64(len(it.content))
		w.buf = wire.AppendReturn(w.buf, it.channel, mq.NoRoute, "NO_ROUTE", it.content.Exchange(), it.content.RoutingKey())
		if !w.encodeContent(it) {
			return false
		}
		if it.tag != 0 { // the return has gone before its ack
			it.confirms.Confirm(it.tag, mq.Confirmed)
		}
	case itemConfirms:
		var more bool
		if w.buf, more = it.confirms.appendInOrder(w.buf); more {
			w.outOfOrder = append(w.outOfOrder, it.confirms)
		}
	}
	return true
}

// encodeDeliver encodes a basic.deliver with its content.
func (w *writer) encodeDeliver(it *item) bool {
	it.consumer.ch.CountDelivery(it.consumer.noAck, it.redelivered)
	w.buf = wire.AppendDeliver(w.buf, it.channel, it.consumer.tag, it.tag, it.redelivered, it.content.Exchange(), it.content.RoutingKey())
	return w.encodeContent(it)
}

// encodeGetOk encodes a basic.get-ok with its message.
func (w *writer) encodeGetOk(it *item) bool {
	w.buf = wire.AppendGetOk(w.buf, it.channel, it.tag, it.redelivered, it.content.Exchange(), it.content.RoutingKey(), it.remaining)
	return w.encodeContent(it)
}

// encodeContent encodes the header and the body, flushing between the frames of a large body.
func (w *writer) encodeContent(it *item) bool {
	body := it.content.Body()
	w.buf = wire.AppendHeader(w.buf, it.channel, classBasic, uint64(len(body)), it.content.Properties())
	chunk := int(w.frameMax) - wire.FrameOverhead
	for len(body) > chunk {
		w.buf = wire.AppendBody(w.buf, it.channel, body[:chunk], w.frameMax)
		body = body[chunk:]
		if len(w.buf) >= writeBytes && !w.flush() {
			return false
		}
	}
	w.buf = wire.AppendBody(w.buf, it.channel, body, w.frameMax)
	return true
}

// addPendingCredit records a delivery whose link credit must be returned to the broker.
func (w *writer) addPendingCredit(it *item) {
	c := it.consumer
	if c.pendingMessages == 0 {
		w.pendingCredit = append(w.pendingCredit, c)
	}
	c.pendingID = it.link
	c.pendingMessages++
	c.pendingBytes += len(it.content)
}

// returnCredit returns link credit for written deliveries: for every consumer if all is set, otherwise for
// those that reached drainedMessages or drainedBytes. The buffer must have been flushed.
func (w *writer) returnCredit(all bool) {
	keep := w.pendingCredit[:0]
	for _, c := range w.pendingCredit {
		if !all && c.pendingMessages < drainedMessages && c.pendingBytes < drainedBytes {
			keep = append(keep, c)
			continue
		}
		w.session.Drained(c.pendingID, c.pendingMessages, c.pendingBytes)
		c.pendingMessages, c.pendingBytes = 0, 0
	}
	clear(w.pendingCredit[len(keep):])
	w.pendingCredit = keep
}

// writeOutOfOrderConfirms encodes the confirms that were held behind a pending tag.
func (w *writer) writeOutOfOrderConfirms() {
	for _, c := range w.outOfOrder {
		w.acquireBuffer()
		w.buf = c.appendOutOfOrder(w.buf)
	}
	clear(w.outOfOrder)
	w.outOfOrder = w.outOfOrder[:0]
}

// flush writes the buffer. While the socket blocks, no credit is returned, so deliveries stop. If the write
// fails, flush closes the socket, which stops the reader, and returns false.
func (w *writer) flush() bool {
	if len(w.buf) == 0 {
		return true
	}
	err := w.conn.WriteOutput(w.buf)
	w.buf = w.buf[:0]
	if err != nil {
		w.conn.CloseSocket() // the reader logs the failure
		return false
	}
	if !w.conn.Spooled() {
		w.returnCredit(false)
	}
	return true
}

// acquireBuffer takes a buffer from the pool, unless the writer has one.
func (w *writer) acquireBuffer() {
	if w.pooled == nil {
		w.pooled = w.buffers.Get().(*[]byte)
		w.buf = (*w.pooled)[:0]
	}
}

// releaseBuffer returns the buffer to the pool, so that an idle connection holds none.
func (w *writer) releaseBuffer() {
	if w.pooled == nil {
		return
	}
	if *w.pooled = w.buf[:0]; cap(w.buf) <= 4*writeBytes {
		w.buffers.Put(w.pooled)
	}
	w.pooled, w.buf = nil, nil
}
