package v10test

import (
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"testing"
	"time"

	"warren/amqp/v10/wire"
	"warren/mq/amqp10/codec"
)

// timeout limits each wait of a Session. It is long, because a busy machine may stall a test.
const timeout = time.Minute

// Session is a session that fails its test on any error. It counts transfers and delivery ids. Only one
// goroutine may use the sessions of a Client, and each must read its own frames before another reads.
type Session struct {
	Client  *Client
	Channel uint16
	// Window is the incoming window that Flow announces.
	Window uint32

	t                              testing.TB
	nextIncomingID, nextOutgoingID uint32
	nextDeliveryID, nextHandle     uint32
	deliveryCounts                 map[uint32]uint32 // complete deliveries received, by handle
}

// Connect opens a connection, which ends with the test.
func Connect(t testing.TB, nc net.Conn, l Login) *Client {
	t.Helper()
	c := NewClient(nc)
	t.Cleanup(func() { c.Close() })
	_ = c.SetReadDeadline(time.Now().Add(timeout)) // a read reports the failure
	if err := c.Handshake(l); err != nil {
		t.Fatalf("handshake: %v", err)
	}
	return c
}

// Begin logs in as guest, and begins a session on channel 0 with an unlimited window.
func Begin(t testing.TB, nc net.Conn) *Session {
	t.Helper()
	return Connect(t, nc, Login{}).Begin(t, 0, math.MaxInt32)
}

// Begin begins a session with the given incoming window.
func (c *Client) Begin(t testing.TB, channel uint16, window uint32) *Session {
	t.Helper()
	s := &Session{Client: c, Channel: channel, Window: window, t: t, deliveryCounts: map[uint32]uint32{}}
	s.Send(&wire.Begin{IncomingWindow: window, OutgoingWindow: math.MaxInt32, HandleMax: math.MaxUint32}, nil)
	s.nextIncomingID = Expect[*wire.Begin](s).NextOutgoingID
	return s
}

// Send sends a frame.
func (s *Session) Send(p wire.Performative, payload []byte) {
	s.t.Helper()
	if _, ok := p.(*wire.Transfer); ok {
		s.nextOutgoingID++
	}
	if err := s.Client.Send(s.Channel, p, payload); err != nil {
		s.t.Fatalf("send %T: %v", p, err)
	}
}

// Next returns the next frame.
func (s *Session) Next() Frame {
	s.t.Helper()
	_ = s.Client.SetReadDeadline(time.Now().Add(timeout)) // the read reports the failure
	f, err := s.Client.Next()
	if err != nil {
		s.t.Fatalf("read a frame: %v", err)
	}
	if t, ok := f.Body.(*wire.Transfer); ok {
		if s.nextIncomingID++; !t.More {
			s.deliveryCounts[t.Handle]++
		}
	}
	return f
}

// Expect returns the next performative, which must be a P. It skips flows, unless P is one.
func Expect[P wire.Performative](s *Session) P {
	s.t.Helper()
	p, _ := expectFrame[P](s)
	return p
}

func expectFrame[P wire.Performative](s *Session) (P, []byte) {
	s.t.Helper()
	for {
		f := s.Next()
		p, ok := f.Body.(P)
		if ok {
			return p, f.Payload
		}
		if _, isFlow := f.Body.(*wire.Flow); !isFlow {
			s.t.Fatalf("got %s, want %T", describe(f.Body), p)
		}
	}
}

// Attach sets the next free handle in a, and a name if it has none. It sends a, and returns the response.
func (s *Session) Attach(a *wire.Attach) *wire.Attach {
	s.t.Helper()
	a.Handle = s.nextHandle
	s.nextHandle++
	if a.Name == "" {
		a.Name = fmt.Sprint("link-", a.Handle)
	}
	if a.Role == wire.Sender && !a.InitialDeliveryCount.Set {
		a.InitialDeliveryCount = wire.Some(0)
	}
	s.Send(a, nil)
	return Expect[*wire.Attach](s)
}

// AttachSender attaches a link with the settle mode mixed to a target, waits for credit, and returns the handle.
func (s *Session) AttachSender(address string) uint32 {
	s.t.Helper()
	a := &wire.Attach{SenderSettleMode: wire.SenderMixed, Source: &wire.Source{}, Target: &wire.Target{Terminus: wire.Terminus{Address: address}}}
	if s.Attach(a).Target == nil {
		s.t.Fatalf("attach to %q: %v", address, Expect[*wire.Detach](s).Error)
	}
	for Expect[*wire.Flow](s).Handle != wire.Some(a.Handle) {
	}
	return a.Handle
}

// AttachReceiver attaches an unsettled link to a source, and returns the handle. It grants no credit.
func (s *Session) AttachReceiver(address string) uint32 {
	s.t.Helper()
	a := &wire.Attach{Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: address}}, Target: &wire.Target{}}
	if s.Attach(a).Source == nil {
		s.t.Fatalf("attach to %q: %v", address, Expect[*wire.Detach](s).Error)
	}
	return a.Handle
}

// Flow sends f with the session's fields. If f has link credit and no delivery count, Flow adds that too.
func (s *Session) Flow(f wire.Flow) {
	s.t.Helper()
	f.NextIncomingID, f.IncomingWindow = wire.Some(s.nextIncomingID), s.Window
	f.NextOutgoingID, f.OutgoingWindow = s.nextOutgoingID, math.MaxInt32
	if f.LinkCredit.Set && !f.DeliveryCount.Set {
		f.DeliveryCount = wire.Some(s.deliveryCounts[f.Handle.Value])
	}
	s.Send(&f, nil)
}

// Grant sets the credit of a receiver's link.
func (s *Session) Grant(handle, credit uint32) {
	s.t.Helper()
	s.Flow(wire.Flow{Handle: wire.Some(handle), LinkCredit: wire.Some(credit)})
}

// Transfer sends a message in as many frames as it needs, and returns its delivery id. t supplies the handle,
// the state and whether it is settled.
func (s *Session) Transfer(t wire.Transfer, message []byte) (id uint32) {
	s.t.Helper()
	const transferBytesMax = 128
	id = s.nextDeliveryID
	s.nextDeliveryID++
	t.DeliveryID, t.DeliveryTag, t.MessageFormat = wire.Some(id), binary.BigEndian.AppendUint32(nil, id), wire.Some(t.MessageFormat.Value)
	for t.More = true; t.More; {
		n := min(len(message), int(s.Client.Open.MaxFrameSize)-transferBytesMax)
		t.More = n < len(message)
		s.Send(&t, message[:n])
		message = message[n:]
	}
	return id
}

// Receive returns the first transfer of the next delivery, and its whole message. It skips flows.
func (s *Session) Receive() (first *wire.Transfer, message []byte) {
	s.t.Helper()
	first, message = expectFrame[*wire.Transfer](s)
	for t := first; t.More; {
		var payload []byte
		t, payload = expectFrame[*wire.Transfer](s)
		message = append(message, payload...)
	}
	return first, message
}

// Settle settles a received delivery.
func (s *Session) Settle(id uint32, state wire.State) {
	s.t.Helper()
	s.Send(&wire.Disposition{Role: wire.Receiver, First: id, Last: id, Settled: true, State: state}, nil)
}

// Data returns a message that consists of one data section.
func Data(body []byte) []byte {
	const dataSection = 0x75
	return codec.AppendBytes(codec.AppendDescriptor(nil, dataSection), codec.Binary, body)
}
