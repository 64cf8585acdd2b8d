package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"warren/amqp/v10/wire"
	"warren/mq"
)

// sessionWindow is the size of both session windows, which each flow frame renews. It never stops a transfer: link
// credit limits the number of deliveries, and flowControl their size.
const sessionWindow = math.MaxInt32

// terminusDurable is the terminus-durability unsettled-state. It makes a broker create durable queues and
// subscriptions for an address.
const terminusDurable = 2

// Session is an AMQP 1.0 connection with one session, which can have one link. The reader can therefore pause for that
// link without delaying another.
type Session struct {
	*transport
	serverProperties mq.Table
	frameMax         int           // of outgoing frames
	keepAlive        time.Duration // how often the client must send something; 0 for never
	in               *wire.Reader
	parser           wire.Parser
	linkLifetime     lifetime
	attached         chan *wire.Attach // the server's response

	mu                    sync.Mutex // guards the fields below and those of the link; taken before the writer's lock
	link                  sessionLink
	nextIncomingID        uint32
	nextOutgoingID        uint32
	peerWindow            uint32 // the number of transfers that the server accepts
	deliveryCount, credit uint32 // the link's flow state (§2.6.7)
	detaching             bool   // the client has sent its detach
}

// sessionLink is a Sender or a Receiver.
type sessionLink interface {
	// handle is called by the reader, without the lock, for a flow, a transfer or a disposition.
	handle(p wire.Performative, payload []byte) error
}

// Terminus describes a link and the node at the server that it attaches to.
type Terminus struct {
	LinkName, Address string
	Capabilities      []string // such as queue or topic
}

func (t Terminus) encode() wire.Terminus {
	encoded := wire.Terminus{Address: t.Address, Durable: terminusDurable}
	if len(t.Capabilities) > 0 {
		encoded.Capabilities = wire.Symbols(t.Capabilities...)
	}
	return encoded
}

// OpenSession is Open for AMQP 1.0.
func OpenSession(ctx context.Context, nc net.Conn, config Config) (*Session, error) {
	s := &Session{transport: newTransport(nc, config.Memory), attached: make(chan *wire.Attach, 1)}
	s.in, s.linkLifetime = wire.NewReader(timedReader{s.transport}, frameBytesMax), newLifetime(s.lifetime.ctx)
	if err := s.runHandshake(ctx, func() error { return s.handshake(config) }); err != nil {
		return nil, err
	}
	appendHeartbeat := func(dst []byte) []byte { return append(dst, wire.Heartbeat...) }
	go func() { s.lifetime.end(s.readLoop()) }()
	go func() {
		s.lifetime.end(s.out.run(s.lifetime.ctx, nc, s.keepAlive, appendHeartbeat, uint32(s.frameMax)))
	}()
	return s, nil
}

// Server returns the server's product, version and cluster name.
func (s *Session) Server() mq.Table { return s.serverProperties }

// MemoryLimit returns the memory that the connection shares with the node's other links.
func (s *Session) MemoryLimit() int64 { return s.flow.Account.Limit() }

// Done is closed when the connection has ended.
func (s *Session) Done() <-chan struct{} { return s.lifetime.ctx.Done() }

// Err returns why the connection has ended, or nil.
func (s *Session) Err() error { return context.Cause(s.lifetime.ctx) }

// Close is like Conn.Close.
func (s *Session) Close() {
	s.linkLifetime.end(ErrClosed)
	s.closeWith(wire.AppendFrame(nil, 0, &wire.Close{}, nil))
}

func (s *Session) linkDone() <-chan struct{} { return s.linkLifetime.ctx.Done() }

func (s *Session) linkErr() error { return context.Cause(s.linkLifetime.ctx) }

// attach attaches the session's link, and returns the server's response.
func (s *Session) attach(ctx context.Context, link sessionLink, request *wire.Attach) (*wire.Attach, error) {
	s.mu.Lock()
	if s.link != nil {
		s.mu.Unlock()
		return nil, errors.New("the session already has a link")
	}
	s.link = link
	s.sendLocked(request, nil)
	s.mu.Unlock()
	select {
	case response := <-s.attached:
		return response, nil
	case <-s.linkDone():
		return nil, s.linkErr()
	case <-ctx.Done():
		return nil, fmt.Errorf("no response to attach: %w", context.Cause(ctx))
	}
}

// sendLocked buffers a frame, unless the link has ended.
func (s *Session) sendLocked(p wire.Performative, payload []byte) {
	if !s.detaching && s.linkErr() == nil {
		s.out.add(func(dst []byte) []byte { return wire.AppendFrame(dst, 0, p, payload) })
	}
}

// sendFlowLocked sends the state of the session and of its link.
func (s *Session) sendFlowLocked(drain bool) {
	s.sendLocked(&wire.Flow{
		NextIncomingID: wire.Some(s.nextIncomingID),
		IncomingWindow: sessionWindow,
		NextOutgoingID: s.nextOutgoingID,
		OutgoingWindow: sessionWindow,
		Handle:         wire.Some(0),
		DeliveryCount:  wire.Some(s.deliveryCount),
		LinkCredit:     wire.Some(s.credit),
		Drain:          drain,
	}, nil)
}

// answerFlowLocked responds to a flow that asks for the client's state.
func (s *Session) answerFlowLocked(drain bool) error {
	if s.out.unsentReplies.Add(1) > unsentRepliesMax {
		return protocolError("it does not read the replies to its requests")
	}
	s.sendFlowLocked(drain)
	return nil
}

// next returns the next performative and its payload, which are valid until the next call.
func (s *Session) next() (wire.Performative, []byte, error) {
	for {
		f, err := s.in.Next()
		if err != nil {
			return nil, nil, readError(err)
		}
		if len(f.Body) == 0 {
			continue
		}
		p, payload, err := s.parser.Parse(f.Body)
		if err != nil {
			return nil, nil, protocolError(err)
		}
		return p, payload, nil
	}
}

// readLoop dispatches frames until the connection ends.
func (s *Session) readLoop() error {
	for {
		p, payload, err := s.next()
		switch p := p.(type) {
		case *wire.Attach:
			s.handleAttach(p)
		case *wire.Flow, *wire.Transfer, *wire.Disposition:
			if link := s.updateWindows(p); link != nil {
				err = link.handle(p, payload)
			}
		case *wire.Detach:
			s.handleDetach(p)
		case *wire.End:
			s.linkLifetime.end(peerError("ended the session", p.Error))
		case *wire.Close:
			return peerError("closed the connection", p.Error)
		}
		if err != nil {
			return err
		}
	}
}

func (s *Session) handleAttach(a *wire.Attach) {
	hasTerminus := a.Target != nil
	if a.Role == wire.Sender {
		hasTerminus = a.Source != nil
	}
	if !hasTerminus {
		return // the link is refused, and a detach with the reason follows
	}
	select {
	case s.attached <- a:
	default:
	}
}

func (s *Session) handleDetach(d *wire.Detach) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.detaching && d.Error == nil {
		s.linkLifetime.end(ErrClosed)
	} else {
		s.linkLifetime.end(peerError("detached the link", d.Error))
	}
}

// updateWindows applies a frame to the session's flow state (§2.5.6), and returns the link, if any.
func (s *Session) updateWindows(p wire.Performative) sessionLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := p.(type) {
	case *wire.Transfer:
		s.nextIncomingID++
	case *wire.Flow:
		s.peerWindow = unused(p.IncomingWindow, p.NextIncomingID.Value, s.nextOutgoingID)
	}
	return s.link
}

// unused returns what remains of a grant that the server made when it had seen a serial number, which has since
// advanced to current.
func unused(grant, seen, current uint32) uint32 {
	return uint32(min(max(int64(grant)-int64(int32(current-seen)), 0), math.MaxUint32))
}

// peerError describes an action of the server. reason may be nil.
func peerError(action string, reason *wire.Error) error {
	if reason == nil {
		return errors.New("the server " + action)
	}
	return fmt.Errorf("the server %s: %.500s", action, reason.Error())
}
