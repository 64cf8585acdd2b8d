package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
)

// encoder converts the items of the WriteQueue to frames. It runs on the connection's writer goroutine.
type encoder struct {
	*frontend.Writer
	conn *connection

	scratch       []byte    // for the head of a message
	flushers      []flusher // see afterWrite
	encodedMemory int64     // of the items that the encoder has finished since the last write
	waitingBytes  int       // the uncredited output that waits for a session's window
	spools        map[*link]*linkSpool
}

func newEncoder(c *connection) *encoder {
	return &encoder{Writer: c.out.Writer(), conn: c, spools: map[*link]*linkSpool{}}
}

// encode encodes a batch, and writes whenever the buffer is full.
func (w *encoder) encode(batch []item) error {
	w.AcquireBuffer()
	for i := range batch {
		it := &batch[i]
		memory := it.memoryBytes()
		w.CountUncredited(it.uncreditedBytes)
		if err := w.encodeItem(it); err != nil {
			return err
		}
		it.delivery.Content, it.encoded = nil, nil
		w.encodedMemory += memory
		if err := w.writeIfFull(); err != nil {
			return err
		}
	}
	if len(w.flushers) > 0 {
		if err := w.write(); err != nil {
			return err
		}
	}
	w.releaseEncodedMemory()
	w.ReleaseUncredited()
	return nil
}

func (w *encoder) encodeItem(it *item) error {
	switch it.kind {
	case itemDelivery, itemMessage:
		return w.encodeOrHold(it)
	case itemResume:
		return w.resume(it.session)
	case itemSpool:
		w.spoolWaiting(it.session)
	case itemFlow:
		if it.link != nil && it.link.waitingCount > 0 {
			w.hold(it)
		} else {
			w.appendFlow(it)
		}
	case itemDisposition:
		d := wire.Disposition{Role: it.role, First: it.first, Last: it.last, Settled: true, State: wire.State{Kind: it.outcome}}
		buf, start := wire.BeginFrame(w.Buf, it.session.number)
		w.Buf = wire.FinishFrame(d.Append(buf), start)
	case itemDetach, itemEnd:
		w.dropWaiting(it.session, it.link)
		w.appendEncoded(it.encoded)
		return w.resume(it.session)
	default:
		w.appendEncoded(it.encoded)
	}
	return nil
}

func (w *encoder) appendEncoded(frame []byte) {
	if limit := w.conn.outgoingFrameMax; len(frame) > limit {
		w.conn.fail(wire.Errorf(wire.FrameSizeTooSmall, "a frame of %d bytes does not fit into max-frame-size (%d)", len(frame), limit), "frame")
		return
	}
	w.Buf = append(w.Buf, frame...)
}

func (w *encoder) appendFlow(it *item) {
	if it.link != nil && it.link.skipped { // its delivery count includes a delivery that the client never gets
		return
	}
	s := it.session
	var f wire.Flow
	if it.flow != nil {
		f = *it.flow
	}
	nextID, window := s.announceWindow()
	f.NextIncomingID, f.IncomingWindow = wire.Some(nextID), window
	f.NextOutgoingID, f.OutgoingWindow = s.output.nextTransferID.Load(), outgoingWindow
	buf, start := wire.BeginFrame(w.Buf, s.number)
	w.Buf = wire.FinishFrame(f.Append(buf), start)
}

// afterWrite has f flushed once, on the writer goroutine, when the output so far has been written.
func (w *encoder) afterWrite(f flusher) { w.flushers = append(w.flushers, f) }

func (w *encoder) writeIfFull() error {
	if len(w.Buf) < frontend.WriteBytes {
		return nil
	}
	return w.write()
}

func (w *encoder) write() error {
	w.releaseEncodedMemory()
	if err := w.Flush(); err != nil {
		return err
	}
	for _, f := range w.flushers {
		f.flush()
	}
	clear(w.flushers)
	w.flushers = w.flushers[:0]
	return nil
}

func (w *encoder) releaseEncodedMemory() {
	w.ReleaseMemory(w.encodedMemory)
	w.encodedMemory = 0
}
