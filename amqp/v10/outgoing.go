package v10

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"warren/amqp/v10/wire"
	"warren/frontend"
)

const (
	// firstDeliveryID is the id of a session's first outgoing delivery. Ids have 64 bits, so that they do not
	// wrap; frames carry the low 32.
	firstDeliveryID = 1 << 32
	// waitingBytesMax limits the responses and flows that wait for the windows of a connection's sessions. They
	// cannot block the reader, which must read the flow that opens the window.
	waitingBytesMax = 4 * frontend.UncreditedBytesMax
	// scratchBytesMax is the largest buffer for the heads of messages that a connection retains.
	scratchBytesMax = 4 << 10
	// transferBytesMax bounds the part of an outgoing frame that precedes its payload.
	transferBytesMax = 64
)

var errWindowClosed = wire.Errorf(wire.ResourceLimitExceeded, "too many responses wait for the client to open a session's incoming window")

// deliverySender is the handler of a link that calls queueDeliveryLocked. The encoder calls it on the writer
// goroutine, without the queue's lock.
type deliverySender interface {
	// beginTransfer returns the message for it.delivery, just before its first frame. It appends the message's
	// head to scratch. If it returns false, the delivery is skipped and id stays unused.
	beginTransfer(it *item, id uint64, scratch []byte) (m outgoingMessage, ok bool)
	// completeTransfer is called before the last frame of a message with mayAbort. If it returns false, that frame
	// aborts the delivery.
	completeTransfer(it *item) bool
	// endTransfer is called once for each queued delivery, unless the socket fails. sent reports whether all its
	// frames were encoded.
	endTransfer(w *encoder, it *item, sent bool)
}

// outgoingMessage is an encoded message in three parts, so that its body need not be copied.
type outgoingMessage struct {
	head, body, footer []byte
	spooledBytes       int // replaces the three parts after they have moved to linkSpool.remainder
	settled            bool
	mayAbort           bool // see deliverySender.completeTransfer
}

func (m *outgoingMessage) size() int {
	return len(m.head) + len(m.body) + len(m.footer) + m.spooledBytes
}

// sessionOutput is the state of a session's outgoing transfers. The encoder owns all but the atomic fields.
type sessionOutput struct {
	window         atomic.Uint64 // the client's next-incoming-id and incoming-window
	blocked        atomic.Bool   // the encoder needs an itemResume when the window changes
	nextTransferID atomic.Uint32 // written by the encoder

	nextDeliveryID uint64
	// waiting holds the messages for which the window has no room, and the flows that follow them on their
	// links. The broker's link credit bounds the deliveries among them.
	waiting []item
	// remainder is the part of the current message that is not encoded yet, if inProgress is set.
	remainder  outgoingMessage
	inProgress bool
}

// setWindow records the client's incoming window, and reports whether the encoder waits for that.
func (o *sessionOutput) setWindow(nextIncomingID, window uint32) (wake bool) {
	o.window.Store(uint64(nextIncomingID)<<32 | uint64(window))
	return o.blocked.Swap(false)
}

// remainingWindow returns how many more transfer frames the client accepts.
func (o *sessionOutput) remainingWindow() uint32 {
	packed := o.window.Load()
	window, inFlight := uint32(packed), o.nextTransferID.Load()-uint32(packed>>32)
	return window - min(window, inFlight)
}

// mayTransfer reports whether the window is open. If not, the next setWindow returns true.
func (o *sessionOutput) mayTransfer() bool {
	if o.remainingWindow() > 0 {
		return true
	}
	o.blocked.Store(true)
	return o.remainingWindow() > 0 // the window may have changed before blocked was set
}

// encodeOrHold encodes as much of a message as the window allows, and holds the rest.
func (w *encoder) encodeOrHold(it *item) error {
	if len(it.session.output.waiting) == 0 {
		if done, err := w.encodeMessage(it); done || err != nil {
			return err
		}
	}
	w.hold(it)
	return nil
}

// encodeMessage encodes frames of a message until it is done or the window closes.
func (w *encoder) encodeMessage(it *item) (done bool, err error) {
	o := &it.session.output
	for o.mayTransfer() {
		if !o.inProgress && it.spooledBytes > 0 {
			if err := w.loadDelivery(it); err != nil {
				return false, err
			}
		}
		if !o.inProgress && !w.beginMessage(it) {
			it.link.skipped = true
			w.endMessage(it, false)
			return true, nil
		}
		if o.inProgress, err = w.appendTransfer(it); err != nil {
			return false, err
		} else if !o.inProgress {
			o.remainder = outgoingMessage{}
			w.endMessage(it, true)
			return true, nil
		}
		if err := w.writeIfFull(); err != nil {
			return false, err
		}
	}
	o.remainder.head = bytes.Clone(o.remainder.head) // other sessions use the scratch buffer
	return false, nil
}

// beginMessage makes a message the session's current one, unless its link's handler skips it.
func (w *encoder) beginMessage(it *item) bool {
	o := &it.session.output
	m := outgoingMessage{body: it.encoded, settled: true}
	if it.kind == itemDelivery {
		var ok bool
		if m, ok = it.link.sender().beginTransfer(it, o.nextDeliveryID, w.scratch[:0]); !ok {
			return false
		}
		if cap(m.head) > cap(w.scratch) && cap(m.head) <= scratchBytesMax {
			w.scratch = make([]byte, 0, cap(m.head))
		}
	}
	o.remainder = m
	o.nextDeliveryID++
	return true
}

// sender returns the handler of a link with a queued delivery. The handler is set before the client can grant
// credit.
func (l *link) sender() deliverySender { return l.handler.(deliverySender) }

func (w *encoder) endMessage(it *item, sent bool) {
	if it.kind != itemDelivery {
		return
	}
	it.link.sender().endTransfer(w, it, sent)
	if it.delivery.Memory != nil {
		it.delivery.Memory.Release()
	}
}

// appendTransfer encodes the next frame of the current message, and reports whether more follow.
func (w *encoder) appendTransfer(it *item) (more bool, err error) {
	l, o := it.link, &it.session.output
	m, id := &o.remainder, uint32(o.nextDeliveryID-1)
	var tag [4]byte
	binary.BigEndian.PutUint32(tag[:], id)
	t := wire.Transfer{Handle: l.handle, DeliveryID: wire.Some(id), DeliveryTag: tag[:], MessageFormat: wire.Some(0), Settled: m.settled}
	header, start := wire.BeginFrame(w.Buf, l.session.number)
	buf := t.Append(header)
	space := w.conn.outgoingFrameMax - (len(buf) - start)
	if t.More = m.size() > space; t.More {
		buf = t.Append(buf[:len(header)])
	} else if t.Aborted = m.mayAbort && !l.sender().completeTransfer(it); t.Aborted {
		buf, *m = t.Append(buf[:len(header)]), outgoingMessage{}
	}
	for _, part := range [...]*[]byte{&m.head, &m.body, &m.footer} {
		n := min(space, len(*part))
		buf, *part, space = append(buf, (*part)[:n]...), (*part)[n:], space-n
	}
	if n := min(space, m.spooledBytes); n > 0 {
		if buf, err = w.spools[l].remainder.LoadInto(buf, n); err != nil {
			return false, err
		}
		m.spooledBytes -= n
	}
	w.Buf = wire.FinishFrame(buf, start)
	o.nextTransferID.Add(1)
	return t.More, nil
}

// hold appends an item to those that wait for the session's window.
func (w *encoder) hold(it *item) {
	if it.uncreditedBytes > 0 && w.waitingBytes > waitingBytesMax {
		w.conn.fail(errWindowClosed, "flow")
	}
	o := &it.session.output
	o.waiting = append(o.waiting, *it)
	w.countWaiting(it, 1)
	w.conn.WatchPressure(it.session)
}

// countWaiting counts an item that starts (1) or ends (-1) to wait.
func (w *encoder) countWaiting(it *item, sign int) {
	if it.link.waitingCount += sign; it.link.waitingCount == 0 {
		w.clearSpool(it.link)
	}
	w.waitingBytes += sign * it.uncreditedBytes
	if sign > 0 {
		w.conn.OutputMemory().Add(it.memoryBytes())
	} else {
		w.conn.OutputMemory().Release(it.memoryBytes())
	}
}

// resume encodes the waiting items of a session, as far as its window allows.
func (w *encoder) resume(s *session) error {
	o := &s.output
	for len(o.waiting) > 0 {
		it := &o.waiting[0]
		if it.kind == itemFlow {
			w.appendFlow(it)
		} else if done, err := w.encodeMessage(it); !done {
			return err
		}
		w.countWaiting(it, -1)
		*it, o.waiting = item{}, o.waiting[1:]
		if err := w.writeIfFull(); err != nil {
			return err
		}
	}
	o.waiting = nil
	return nil
}

// dropWaiting drops the waiting items of a link, or of the whole session if l is nil.
func (w *encoder) dropWaiting(s *session, l *link) {
	o := &s.output
	if o.inProgress && (l == nil || o.waiting[0].link == l) { // a detach ends an incomplete delivery
		o.remainder, o.inProgress = outgoingMessage{}, false
	}
	o.waiting = slices.DeleteFunc(o.waiting, func(it item) bool {
		if l != nil && it.link != l {
			return false
		}
		w.endMessage(&it, false)
		w.countWaiting(&it, -1)
		return true
	})
	if len(o.waiting) == 0 {
		w.conn.UnwatchPressure(s)
	}
}
