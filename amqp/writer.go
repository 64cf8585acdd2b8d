package amqp

import (
	"sync"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

const (
	// writeBytes is how much is gathered for one write to the socket.
	writeBytes = 64 << 10
	// drainedMessages and drainedBytes are how much of a consumer may be
	// written before the broker hears of it; it also does when all is written.
	drainedMessages = 64
	drainedBytes    = 256 << 10
)

// writer owns a connection's output. It runs on its own goroutine.
type writer struct {
	out      *outbox
	conn     *frontend.Conn
	buffers  *sync.Pool
	session  frontend.Session
	frameMax uint32
	extended bool            // the client is a link
	tick     <-chan struct{} // a heartbeat is due if all was silent since the last one; nil: there are none

	pooled *[]byte // where buf came from
	buf    []byte
	spoke  bool  // something else was written since the last beat
	plain  int64 // bytes of this batch that no link credit bounds
	// loose are confirms that had something decided beyond a gap.
	loose []*confirms
	// owed are consumers whose deliveries were encoded and not reported yet.
	owed []*consumer
}

func newWriter(c *conn) *writer {
	return &writer{out: c.out, conn: c.Conn, buffers: &c.protocol.buffers, session: c.session, frameMax: c.frameMax, extended: c.extended()}
}

// run writes until the outbox is over, or the socket fails: then it answers false.
func (w *writer) run() bool {
	defer w.release()
	defer w.out.kill() // whoever waits for room need not
	var batch []item
	for {
		var parked, over bool
		batch, parked, over = w.out.take(batch, len(w.buf) == 0 && len(w.loose) == 0 && len(w.owed) == 0 && w.plain == 0 && !w.conn.Spooled())
		switch {
		case len(batch) > 0:
			if !w.encode(batch) {
				return false
			}
		case parked:
			w.release()
			select {
			case <-w.out.wake:
			case <-w.tick:
				w.heartbeat()
			}
		default: // nothing more for now: what was put off is due
			w.tellLoose()
			if !w.flush() {
				return false
			}
			if w.conn.Spooled() {
				if !w.flushSpool() {
					return false
				}
				continue
			}
			w.reportPlain()
			w.report(true)
			if over {
				return true
			}
		}
	}
}

func (w *writer) heartbeat() {
	if !w.spoke {
		w.acquire()
		w.buf = wire.AppendHeartbeat(w.buf)
	}
	w.spoke = false
}

// encode encodes a batch, writing whenever the buffer is full. False means
// that the socket failed.
func (w *writer) encode(batch []item) bool {
	w.acquire()
	w.spoke = true
	for len(batch) > 0 {
		n, ok := 0, true
		for ; ok && n < len(batch) && len(w.buf) < writeBytes; n++ {
			ok = w.item(&batch[n])
		}
		w.out.releaseItems(batch[:n])
		if batch = batch[n:]; !ok || len(w.buf) >= writeBytes && !w.flush() {
			w.out.releaseItems(batch)
			return false
		}
	}
	if !w.conn.Spooled() {
		w.reportPlain()
	}
	return true
}

// reportPlain lets the reader cause more output.
func (w *writer) reportPlain() {
	w.out.written(w.plain)
	w.plain = 0
}

// flushSpool waits for the socket to take spooled output. False means that the socket failed.
func (w *writer) flushSpool() bool {
	w.release()
	w.out.shedRooms()
	if w.conn.FlushSpool() != nil {
		w.conn.CloseSocket()
		return false
	}
	return true
}

func (w *writer) item(it *item) bool {
	switch it.kind {
	case itemMethod:
		w.plain += itemBytes
		if it.confirms != nil { // the channel's last method
			w.buf, _ = it.confirms.collect(w.buf)
			w.buf = it.confirms.collectLoose(w.buf)
			it.confirms.silence()
		}
		w.buf = wire.AppendMethod(w.buf, it.channel, it.method)
	case itemDeliver:
		ok := true
		switch {
		case w.out.isRecalled(it.consumer, it.tag):
		case w.extended:
			ok = w.deliverToLink(*it)
		default:
			ok = w.deliver(it)
		}
		w.owe(it)
		if it.memory != nil { // buf has a copy
			it.memory.Release()
		}
		return ok
	case itemDropped:
		w.owe(it)
	case itemGetOk:
		w.plain += itemBytes + int64(len(it.content))
		if w.extended {
			return w.gotByLink(*it)
		}
		return w.got(it)
	case itemReturn:
		w.plain += itemBytes + int64(len(it.content))
		w.buf = wire.AppendReturn(w.buf, it.channel, mq.NoRoute, "NO_ROUTE", it.content.Exchange(), it.content.RoutingKey())
		if !w.content(it) {
			return false
		}
		if it.tag != 0 { // the return has gone before its ack
			it.confirms.Confirm(it.tag, mq.Confirmed)
		}
	case itemConfirms:
		var more bool
		if w.buf, more = it.confirms.collect(w.buf); more {
			w.loose = append(w.loose, it.confirms)
		}
	}
	return true
}

// deliver encodes a basic.deliver with its content.
func (w *writer) deliver(it *item) bool {
	it.consumer.ch.CountDelivery(it.consumer.noAck, it.redelivered)
	w.buf = wire.AppendDeliver(w.buf, it.channel, it.consumer.tag, it.tag, it.redelivered, it.content.Exchange(), it.content.RoutingKey())
	return w.content(it)
}

// got encodes a basic.get-ok with its message.
func (w *writer) got(it *item) bool {
	w.buf = wire.AppendGetOk(w.buf, it.channel, it.tag, it.redelivered, it.content.Exchange(), it.content.RoutingKey(), it.remaining)
	return w.content(it)
}

// content encodes header and body, writing in between if the body is large.
func (w *writer) content(it *item) bool {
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

// owe notes a delivery that the broker has to hear of.
func (w *writer) owe(it *item) {
	c := it.consumer
	if c.owedMessages == 0 {
		w.owed = append(w.owed, c)
	}
	c.owedID = it.link
	c.owedMessages++
	c.owedBytes += len(it.content)
}

// report tells the broker what the socket took: of every consumer if all is
// set, otherwise of those where it is much. What is encoded must be written.
func (w *writer) report(all bool) {
	keep := w.owed[:0]
	for _, c := range w.owed {
		if !all && c.owedMessages < drainedMessages && c.owedBytes < drainedBytes {
			keep = append(keep, c)
			continue
		}
		w.session.Drained(c.owedID, c.owedMessages, c.owedBytes)
		c.owedMessages, c.owedBytes = 0, 0
	}
	clear(w.owed[len(keep):])
	w.owed = keep
}

// tellLoose encodes the confirms that waited behind a gap.
func (w *writer) tellLoose() {
	for _, c := range w.loose {
		w.acquire()
		w.buf = c.collectLoose(w.buf)
	}
	clear(w.loose)
	w.loose = w.loose[:0]
}

// flush writes the buffer. If the socket blocks, so does the writer: nothing
// is drained, and deliveries stop. False means that the socket failed; it is
// closed then, which ends the reader.
func (w *writer) flush() bool {
	if len(w.buf) == 0 {
		return true
	}
	err := w.conn.WriteOutput(w.buf)
	w.buf = w.buf[:0]
	if err != nil {
		w.conn.CloseSocket() // the reader says what became of the connection
		return false
	}
	if !w.conn.Spooled() {
		w.report(false)
	}
	return true
}

// acquire borrows a buffer for as long as there is something to write.
func (w *writer) acquire() {
	if w.pooled == nil {
		w.pooled = w.buffers.Get().(*[]byte)
		w.buf = (*w.pooled)[:0]
	}
}

// release gives the buffer back while the connection is idle.
func (w *writer) release() {
	if w.pooled == nil {
		return
	}
	if *w.pooled = w.buf[:0]; cap(w.buf) <= 4*writeBytes {
		w.buffers.Put(w.pooled)
	}
	w.pooled, w.buf = nil, nil
}
