package rpc

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"warren/cluster/port"
	"warren/cluster/wire"
)

type response struct {
	body []byte
	err  error
}

// rpcConn is the client end of a connection. It multiplexes calls, and matches responses by correlation id.
type rpcConn struct {
	conn     net.Conn
	bytesMax uint32 // of a body
	out      *wire.SendQueue
	work     sync.WaitGroup

	mu              sync.Mutex
	lastCorrelation uint64
	pending         map[uint64]chan response // nil once the connection is lost
}

func newRPCConn(c net.Conn, r port.Role) *rpcConn {
	rc := &rpcConn{conn: c, bytesMax: roleBytesMax(r), out: wire.NewSendQueue(rpcQueueBytesMax), pending: map[uint64]chan response{}}
	rc.out.Gathers = true
	rc.work.Go(func() {
		rc.out.Run(c, 0, nil) // the reader sees the error too
		rc.close()
	})
	rc.work.Go(rc.read)
	return rc
}

func (c *rpcConn) read() {
	defer c.close()
	r := bufio.NewReaderSize(c.conn, wire.ReadBytes)
	for {
		h, body, err := Read(r, c.bytesMax)
		a := response{body: body}
		switch {
		case errors.Is(err, wire.ErrTooLong) && skipBody(r, h) == nil:
			a = response{err: err}
		case err != nil:
			return
		case h.Flags&FlagError != 0:
			a = response{err: &RemoteError{string(body)}}
		}
		c.mu.Lock()
		result := c.pending[h.Correlation]
		delete(c.pending, h.Correlation)
		c.mu.Unlock()
		if result != nil { // nil if the caller has given up
			result <- a // cap 1, and only one response per correlation id
		}
	}
}

// close ends the connection and every pending call. It does not wait.
func (c *rpcConn) close() {
	c.conn.Close()
	c.out.Close()
	c.mu.Lock()
	pending := c.pending
	c.pending = nil
	c.mu.Unlock()
	for _, result := range pending {
		result <- response{err: ErrPeerGone}
	}
}

func (c *rpcConn) isAlive() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending != nil
}

// send sends a request. body and more must not be modified, even after an error.
func (c *rpcConn) send(h Head, body []byte, more [][]byte) (*PendingCall, error) {
	f := NewFrame(h, body, more)
	if n := f.Bytes() - HeadBytes; n > int(c.bytesMax) {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", wire.ErrTooLong, n, c.bytesMax)
	}
	result := make(chan response, 1)
	c.mu.Lock()
	if c.pending == nil {
		c.mu.Unlock()
		return nil, ErrPeerGone
	}
	c.lastCorrelation++
	h.Correlation = c.lastCorrelation
	c.pending[h.Correlation] = result
	c.mu.Unlock()
	binary.BigEndian.PutUint64(f.Head[16:], h.Correlation)
	ok, full := c.out.Push(f)
	if !ok {
		c.forget(h.Correlation)
		if full {
			return nil, errBusy
		}
		return nil, ErrPeerGone
	}
	return &PendingCall{conn: c, correlation: h.Correlation, result: result}, nil
}

func (c *rpcConn) forget(corr uint64) {
	c.mu.Lock()
	delete(c.pending, corr)
	c.mu.Unlock()
}

// PendingCall is a request in flight. The caller must call either Wait or Discard, once.
type PendingCall struct {
	conn        *rpcConn
	correlation uint64
	result      chan response
	id          string
	role        port.Role
}

// Wait waits for the response.
func (s *PendingCall) Wait(ctx context.Context) ([]byte, error) {
	var a response
	select {
	case a = <-s.result:
	case <-ctx.Done():
		s.Discard()
		a.err = ctx.Err()
	}
	var remote *RemoteError
	if a.err == nil || errors.As(a.err, &remote) {
		return a.body, a.err
	}
	return nil, fmt.Errorf("%s to node %s: %w", s.role, s.id, a.err)
}

// Discard drops the response.
func (s *PendingCall) Discard() { s.conn.forget(s.correlation) }

// Client keeps one connection per peer and role, dialed on demand.
type Client struct {
	dial func(ctx context.Context, id string, r port.Role) (net.Conn, error)

	mu     sync.Mutex
	slots  map[connKey]*connSlot
	closed bool
	conns  sync.WaitGroup
}

type connKey struct {
	id   string
	role port.Role
}

// connSlot is guarded by Client.mu.
type connSlot struct {
	conn     *rpcConn
	dialDone chan struct{} // closed when the dial in progress ends
	err      error         // of the last attempt
	failedAt time.Time
}

// redialAfter is how long calls fail without a new dial after a failed dial, so that the groups do not each
// dial a failing peer.
const redialAfter = 50 * time.Millisecond

// NewClient returns a Client that connects with dial.
func NewClient(dial func(context.Context, string, port.Role) (net.Conn, error)) *Client {
	return &Client{dial: dial, slots: map[connKey]*connSlot{}}
}

// Call sends a request to a peer and waits for the response.
func (p *Client) Call(ctx context.Context, id string, r port.Role, h Head, body []byte, more [][]byte) ([]byte, error) {
	s, err := p.Send(ctx, id, r, h, body, more)
	if err != nil {
		return nil, err
	}
	return s.Wait(ctx)
}

// Send sends a request to a peer, dialing it if necessary.
func (p *Client) Send(ctx context.Context, id string, r port.Role, h Head, body []byte, more [][]byte) (*PendingCall, error) {
	c, err := p.getConn(ctx, connKey{id, r})
	if err == nil {
		var s *PendingCall
		if s, err = c.send(h, body, more); err == nil {
			s.id, s.role = id, r
			return s, nil
		}
	}
	return nil, fmt.Errorf("%s to node %s: %w", r, id, err)
}

// TrySend sends a request if a connection exists and has at most pendingMax bytes queued. It never blocks,
// and returns nil if the request was not sent.
func (p *Client) TrySend(id string, r port.Role, h Head, body []byte, more [][]byte, pendingMax int) *PendingCall {
	p.mu.Lock()
	var c *rpcConn
	if s := p.slots[connKey{id, r}]; s != nil {
		c = s.conn
	}
	p.mu.Unlock()
	if c == nil || c.out.PendingBytes() > pendingMax {
		return nil
	}
	s, err := c.send(h, body, more)
	if err != nil {
		return nil
	}
	s.id, s.role = id, r
	return s
}

func (p *Client) getConn(ctx context.Context, k connKey) (*rpcConn, error) {
	for {
		p.mu.Lock()
		if p.closed {
			p.mu.Unlock()
			return nil, net.ErrClosed
		}
		s := p.slots[k]
		if s == nil {
			s = new(connSlot)
			p.slots[k] = s
		}
		conn, dialDone := s.conn, s.dialDone
		err := s.err
		failedRecently := time.Since(s.failedAt) < redialAfter
		if dialDone == nil && (conn == nil || !conn.isAlive()) && !failedRecently {
			dialDone = make(chan struct{})
			s.dialDone, s.conn = dialDone, nil
			p.conns.Go(func() { p.connect(ctx, k, s) })
			conn = nil
		}
		p.mu.Unlock()
		switch {
		case conn != nil && conn.isAlive():
			return conn, nil
		case dialDone == nil:
			if err == nil {
				err = ErrPeerGone
			}
			return nil, err
		}
		select {
		case <-dialDone:
			if err := p.lastDialError(s); err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (p *Client) lastDialError(s *connSlot) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return s.err
}

// connect dials for a slot. It outlives the call that started it, because other calls wait for it too.
func (p *Client) connect(ctx context.Context, k connKey, s *connSlot) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), port.HandshakeTimeout)
	c, err := p.dial(ctx, k.id, k.role)
	cancel()
	p.mu.Lock()
	s.err = err
	if err != nil {
		s.failedAt = time.Now()
	} else if p.closed {
		c.Close()
	} else {
		rc := newRPCConn(c, k.role)
		s.conn = rc
		p.conns.Go(rc.work.Wait)
	}
	close(s.dialDone)
	s.dialDone = nil
	p.mu.Unlock()
}

// Disconnect closes the connections to a peer that is known to be gone.
func (p *Client) Disconnect(id string) {
	p.mu.Lock()
	var conns []*rpcConn
	for r := port.RoleControl; r < port.RoleEnd; r++ {
		if s := p.slots[connKey{id, r}]; s != nil && s.conn != nil {
			conns = append(conns, s.conn)
		}
	}
	p.mu.Unlock()
	for _, c := range conns {
		c.close()
	}
}

// Close ends every connection and waits for their goroutines.
func (p *Client) Close() {
	p.mu.Lock()
	p.closed = true
	var conns []*rpcConn
	for _, s := range p.slots {
		if s.conn != nil {
			conns = append(conns, s.conn)
		}
	}
	p.mu.Unlock()
	for _, c := range conns {
		c.close()
	}
	p.conns.Wait()
}
