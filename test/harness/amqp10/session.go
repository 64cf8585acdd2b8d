package amqp10

import (
	"encoding/binary"
	"strconv"
)

const outgoingWindow = uint32(1 << 30)

// Session is a session. Its counters do not wrap around, and it does not reuse handles.
type Session struct {
	conn     *Conn
	channel  uint16
	links    []*Link          // by the client's handle
	byRemote map[uint32]*Link // by the broker's handle
	backlog  []func() bool

	// The limits are the first transfer IDs outside the windows.
	nextIncoming, incomingLimit uint32
	nextOutgoing, outgoingLimit uint32
	nextDelivery                uint32
}

func (s *Session) send(code uint64, fields ...any) {
	s.conn.appendFrame(0, s.channel, Composite(code, fields...), nil)
}

// Enqueue appends a step to the session's backlog. TakeOutput calls the first step until it returns true.
func (s *Session) Enqueue(step func() bool) { s.backlog = append(s.backlog, step) }

// Blocked reports whether the latest TakeOutput has left a backlog.
func (s *Session) Blocked() bool { return len(s.backlog) > 0 }

// Dispose sends the state of a range of received deliveries.
func (s *Session) Dispose(first, last uint32, settled bool, state Described) {
	s.send(Disposition, true, first, last, settled, state)
}

func (s *Session) sendFlow(linkFields ...any) {
	s.incomingLimit = s.nextIncoming + s.conn.options.Window
	s.send(Flow, append([]any{s.nextIncoming, s.conn.options.Window, s.nextOutgoing, outgoingWindow}, linkFields...)...)
}

// countTransfer counts an incoming transfer, and renews the window when half of it is used.
func (s *Session) countTransfer() error {
	if s.nextIncoming++; s.nextIncoming > s.incomingLimit {
		return ProtocolError("a transfer exceeds the session's window")
	}
	if s.incomingLimit-s.nextIncoming <= s.conn.options.Window/2 {
		s.sendFlow()
	}
	return nil
}

func (s *Session) trackOnLink(f *Frame, handleField int, track func(*Link, *Frame) error) error {
	if f.Link = s.byRemote[f.uint32(handleField)]; f.Link == nil {
		return protocolErrorf("performative %#x has the unattached handle %d", f.Code, f.uint32(handleField))
	}
	return track(f.Link, f)
}

// Link is a link in either direction.
type Link struct {
	Session *Session
	// Attached is set once the broker has accepted the link. Detaching is set once the client has sent its detach.
	Attached, Detaching bool

	handle       uint32
	receives     bool
	count, limit uint32 // the delivery count, and its value when the credit is used up
	draining     bool

	// The delivery whose transfers are arriving.
	incomplete bool
	deliveryID uint32
	message    []byte
}

// The settle modes of senders and of receivers.
const (
	Unsettled, Settled = uint8(0), uint8(1)
	First, Second      = uint8(0), uint8(1)
)

func (s *Session) attach(receives bool, fields ...any) *Link {
	l := &Link{Session: s, handle: uint32(len(s.links)), receives: receives}
	s.links = append(s.links, l)
	s.send(Attach, append([]any{strconv.Itoa(int(l.handle)), l.handle, receives}, fields...)...)
	return l
}

// AttachSender attaches a link that sends to a Target or a Coordinator.
func (s *Session) AttachSender(target Described, senderMode uint8) *Link {
	return s.attach(false, senderMode, First, Composite(Source), target, nil, nil, uint32(0))
}

// AttachReceiver attaches a link that receives from a Source.
func (s *Session) AttachReceiver(source Described, senderMode, receiverMode uint8, properties Map) *Link {
	return s.attach(true, senderMode, receiverMode, source, Composite(Target), nil, nil, nil, nil, nil, nil, properties)
}

// Detach closes the link.
func (l *Link) Detach() {
	if !l.Detaching {
		l.Detaching = true
		l.Session.send(Detach, l.handle, true)
	}
}

// Credit returns the link's credit, as far as the client knows it.
func (l *Link) Credit() uint32 { return l.limit - min(l.count, l.limit) }

// HasPartialDelivery reports whether a delivery has used its credit, but not all its transfers have arrived.
func (l *Link) HasPartialDelivery() bool { return l.incomplete }

// Grant sets the credit of an attached receiving link. It must not be lower than Credit.
func (l *Link) Grant(credit uint32, drain bool) {
	if !l.Detaching {
		l.limit, l.draining = l.count+credit, drain
		l.Session.sendFlow(l.handle, l.count, credit, nil, drain)
	}
}

// Send enqueues a delivery. When it is the first in the backlog and the link has credit, begin is called with
// its delivery ID, and returns the message and its state, which may be nil.
func (l *Link) Send(settled bool, begin func(id uint32) (message []byte, state any)) {
	s := l.Session
	var fields []any
	var rest []byte
	s.Enqueue(func() bool {
		for s.nextOutgoing < s.outgoingLimit {
			if fields == nil {
				if l.Credit() == 0 {
					return false
				}
				var state any
				rest, state = begin(s.nextDelivery)
				fields = []any{l.handle, s.nextDelivery, binary.BigEndian.AppendUint32(nil, s.nextDelivery), uint32(0), settled, false, nil, state}
				l.count++
				s.nextDelivery++
			}
			n := min(len(rest), s.conn.options.FrameMax-transferBytesMax)
			fields[5] = n < len(rest)
			s.conn.appendFrame(0, s.channel, Composite(Transfer, fields...), rest[:n])
			s.nextOutgoing++
			if rest = rest[n:]; len(rest) == 0 {
				return true
			}
		}
		return false
	})
}

func (l *Link) trackAttach(f *Frame) {
	if l.receives {
		l.Attached, l.count, l.limit = !f.Fields[5].IsNull(), f.uint32(9), f.uint32(9)
	} else {
		l.Attached = !f.Fields[6].IsNull()
	}
}

func (l *Link) trackFlow(f *Frame) error {
	switch count := f.uint32(5); {
	case !l.receives:
		l.limit = count + f.uint32(6)
	case count == l.count || l.draining && count == l.limit:
		l.count = count
	default:
		return protocolErrorf("a flow has the delivery count %d, but the link is at %d and its credit ends at %d", count, l.count, l.limit)
	}
	return nil
}

func (l *Link) trackTransfer(f *Frame) error {
	if !l.incomplete {
		if l.Credit() == 0 {
			return ProtocolError("a delivery exceeds the link's credit")
		}
		l.count++
		l.deliveryID, l.message = f.uint32(1), l.message[:0]
	}
	l.message, l.incomplete = append(l.message, f.payload...), f.Fields[5].IsTrue()
	if aborted := f.Fields[9].IsTrue(); aborted {
		l.incomplete = false
	} else if !l.incomplete {
		f.Message, f.DeliveryID = l.message, l.deliveryID
		if len(l.message) > l.Session.conn.options.FrameMax {
			l.message = nil // a thousand links must not each keep a large buffer
		}
	}
	return nil
}

// trackDetach responds to a detach that the broker has begun.
func (l *Link) trackDetach(*Frame) error {
	l.Detach()
	return nil
}
