package v10

import (
	"bytes"
	"sync/atomic"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/frontend/spool"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// headBytesMax is how far a message may exceed the limit on bodies, with its other sections.
const headBytesMax = 128 << 10

// A message of several frames does not declare its size, so it reserves twice what has arrived, and at first
// firstReservationBytes. Without a spool it must wait for each step with its memory uncounted, so it takes few: these,
// and finally the largest message.
const firstReservationBytes, secondReservationBytes = 256 << 10, 16<<20 + headBytesMax

// messageReceiver is the handler of a link on which the client sends.
type messageReceiver interface {
	// receive handles a complete message. It must not retain m or its memory.
	receive(m *incomingMessage) error
}

// incomingLink is embedded in a messageReceiver that has no use for the sender's flows.
type incomingLink struct{}

func (incomingLink) handleFlow(*wire.Flow) error { return nil }

// incomingMessage is a delivery from the client.
type incomingMessage struct {
	id      uint32
	settled bool
	format  uint32
	state   wire.State
	payload []byte
}

// linkInput is the state of a link on which the client sends. The handler owns all but the atomic fields.
type linkInput struct {
	deliveryCount atomic.Uint32 // includes the messages that have arrived completely
	creditLimit   atomic.Uint32 // the delivery count at which the credit is used up; written with the queue's lock

	receiver    messageReceiver
	message     incomingMessage
	isPartial   bool                 // more frames of the message follow
	reservation frontend.Reservation // for a message of several frames
	reserved    int                  // its size

	spooled      *spool.Buffer // if not nil, holds the payload in place of message
	spooledBytes int
	spoolFailed  bool // for the current message
}

// credit returns how many more messages the client may send. Any goroutine may call it.
func (l *link) credit() uint32 {
	count := l.input.deliveryCount.Load()
	return uint32(max(int32(l.input.creditLimit.Load()-count), 0))
}

// grantLocked lets the client send credit more messages. It does not take back earlier credit, because the
// client may have used that already.
func (l *link) grantLocked(credit uint32) {
	count := l.input.deliveryCount.Load()
	if remaining := int32(l.input.creditLimit.Load() - count); remaining > 0 {
		credit = max(credit, uint32(remaining))
	}
	l.input.creditLimit.Store(count + credit)
	l.queueFlowLocked(wire.Flow{DeliveryCount: wire.Some(count), LinkCredit: wire.Some(credit)})
}

// extendCredit adds to the credit, and announces the result.
func (l *link) extendCredit(n uint32) {
	l.conn.out.Lock()
	defer l.conn.out.Unlock()
	l.grantLocked(l.credit() + n)
}

func (s *session) handleTransfer(t *wire.Transfer, payload []byte) error {
	if err := s.countIncomingTransfer(); err != nil {
		return err
	}
	l, err := s.findLink(t.Handle)
	if err != nil {
		return err
	}
	if t.State.Transactional && !l.input.isPartial {
		s.conn.countTransfer(&t.State, 1)
	}
	if l.detached { // the client sent the frame before it received the server's detach
		s.recordDiscardedTransfer(t, payload)
		return nil
	}
	if err := l.handleTransfer(t, payload); err != nil {
		l.failNow(err, "transfer")
	}
	return nil
}

func (l *link) handleTransfer(t *wire.Transfer, payload []byte) error {
	in, m := &l.input, &l.input.message
	if err := l.checkTransfer(t, len(payload)); err != nil {
		return err
	}
	if !in.isPartial {
		*m = incomingMessage{id: t.DeliveryID.Value, format: t.MessageFormat.Value, state: t.State}
	}
	m.settled = m.settled || t.Settled
	l.conn.needsQuickAck = m.settled || t.More
	switch {
	case t.Aborted:
		l.abortMessage()
		return nil
	case t.More || in.isPartial:
		if err := l.appendPartial(payload); err != nil || t.More {
			return err
		}
		return l.receivePartial()
	}
	m.payload = payload
	in.deliveryCount.Add(1)
	err := in.receiver.receive(m)
	*m = incomingMessage{} // so that an idle link does not retain a read buffer
	return err
}

func (l *link) checkTransfer(t *wire.Transfer, payloadBytes int) error {
	in, limit := &l.input, l.conn.Config.MaxMessageBytes
	switch {
	case l.role != wire.Receiver:
		return sessionError(wire.Errorf(wire.IllegalState, "transfer on handle %d, on which the client is the receiver", l.handle))
	case t.Resume:
		return wire.Errorf(wire.NotImplemented, "resuming a delivery is not supported: send the message again")
	case int64(len(in.message.payload)+in.spooledBytes+payloadBytes) > limit+headBytesMax:
		return wire.Errorf(wire.MessageSizeExceeded, "message size exceeds the maximum of %d bytes", limit)
	case in.isPartial:
		if t.DeliveryID.Or(in.message.id) != in.message.id {
			return wire.Errorf(wire.InvalidField, "delivery %d starts before delivery %d is complete", t.DeliveryID.Value, in.message.id)
		}
	case !t.DeliveryID.Set:
		return wire.Errorf(wire.InvalidField, "the first transfer of a delivery must have a delivery-id")
	case l.credit() == 0:
		return wire.Errorf(wire.TransferLimitExceeded, "the client sent a message without link credit")
	}
	return nil
}

// abortMessage drops the current message, and replaces the credit that it has used.
func (l *link) abortMessage() {
	if state := &l.input.message.state; state.Transactional {
		l.conn.countTransfer(state, -1)
	}
	l.discardPartial()
	l.input.deliveryCount.Add(1)
	l.extendCredit(1)
}

// appendPartial adds a frame's payload to a message of several frames.
func (l *link) appendPartial(payload []byte) error {
	c, in, m := l.conn, &l.input, &l.input.message
	if !in.isPartial {
		in.isPartial = true
		l.session.countPartial(1)
		m.state = wire.State{Transactional: m.state.Transactional, TxnID: bytes.Clone(m.state.TxnID)}
	}
	if l.mustSpool(len(m.payload) + len(payload)) {
		if stored, err := l.spoolPartial(payload); stored || err != nil || l.detached {
			return err
		}
	}
	if size := len(m.payload) + len(payload); size > in.reserved {
		if err := l.reserveInput(l.reservationFor(size)); err != nil || l.detached {
			return err
		}
	}
	m.payload = append(c.buffers.Grow(m.payload, len(payload)), payload...)
	return nil
}

// reservationFor returns the memory to reserve for an incomplete message of size bytes.
func (l *link) reservationFor(size int) int {
	c := l.conn
	largest := int(c.Config.MaxMessageBytes) + headBytesMax
	switch {
	case c.partialCount == 1 && size <= firstReservationBytes:
		return min(largest, firstReservationBytes)
	case c.partialCount > 1, l.canSpool():
		return min(largest, 2*size)
	case size <= secondReservationBytes:
		return min(largest, secondReservationBytes)
	}
	return largest
}

// reserveInput replaces the message's reservation. It releases the old one first, because connections that wait
// for memory while they hold some could block each other forever.
func (l *link) reserveInput(reserved int) (err error) {
	c, in := l.conn, &l.input
	l.releaseInput()
	beforeWait := func() {
		c.flushPending()
		c.frames.Shrink()
	}
	in.reservation, err = c.ReserveRoutedInput(int64(reserved), beforeWait, l.messageHead)
	if err != nil {
		return connectionError(err)
	}
	if in.reserved = reserved; l.detached { // while the pending work was flushed
		l.releaseInput()
	}
	return nil
}

// messageHead returns a message with the route of the current one, if that may wait in the socket for a blocked queue.
func (l *link) messageHead() mq.Publish {
	m := &l.input.message
	isInMemory := len(m.payload) > 0 // no account would count that part during the wait
	if isInMemory || m.state.Transactional {
		return mq.Publish{}
	}

	// An exchange may route by the message's sections, which are not parsed yet.
	p, isPublisher := l.input.receiver.(*publisher)
	if !isPublisher || p.node.Queue == "" {
		return mq.Publish{}
	}
	return mq.Publish{Content: format.Encode("", p.node.Queue, basic.Properties{}, nil)}
}

func (l *link) releaseInput() {
	if in := &l.input; in.reserved > 0 {
		in.reserved = 0
		l.conn.InputArrived()
		l.conn.ReleaseInput(&in.reservation)
	}
}

// receivePartial passes a message whose last frame has arrived to the link's handler.
func (l *link) receivePartial() error {
	if err := l.loadPartial(); err != nil || l.detached {
		return err
	}
	c, in := l.conn, &l.input
	m, reservation := in.message, in.reservation
	if in.reserved > 0 {
		c.InputArrived()
	}
	in.message, in.reserved, in.reservation = incomingMessage{}, 0, frontend.Reservation{} // the handler may release the link
	l.discardPartial()
	defer c.ReleaseInput(&reservation)
	defer c.buffers.Put(m.payload)
	in.deliveryCount.Add(1)
	return in.receiver.receive(&m)
}

// discardPartial forgets the current message.
func (l *link) discardPartial() {
	in := &l.input
	if in.isPartial {
		in.isPartial, in.spoolFailed = false, false
		l.session.countPartial(-1)
		l.releaseInput()
		l.clearSpooledInput()
		in.message = incomingMessage{}
	}
}
