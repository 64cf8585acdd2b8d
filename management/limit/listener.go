// Package limit bounds the connections of an HTTP server so that slow clients cannot lock others out: when
// the server is full, a new connection replaces one whose client the server is waiting for. Connections
// marked by Protect are replaced last.
package limit

import (
	"net"
	"sync"
	"time"

	"warren/internal/descriptors"
)

// evictionGracePeriod is how long a client must have kept the server waiting before its connection can be
// replaced. It gives a new connection the time to send its request.
const evictionGracePeriod = 100 * time.Millisecond

// Options are the bounds of a Listener.
type Options struct {
	Connections int           // open at once
	Requests    int           // per connection; 0 for no limit
	Pause       time.Duration // within a request body; 0 for no limit
}

// Listener accepts a bounded number of connections. Its server must use Handler and ConnContext.
type Listener struct {
	net.Listener
	options    Options
	slotFreed  chan struct{} // cap 1: a connection was closed
	closed     chan struct{}
	markClosed func()

	mu    sync.Mutex // guards conns, and the state of each connection
	conns map[*conn]struct{}
}

// NewListener bounds the connections of ln.
func NewListener(ln net.Listener, o Options) *Listener {
	l := &Listener{Listener: ln, options: o, slotFreed: make(chan struct{}, 1), closed: make(chan struct{}), conns: map[*conn]struct{}{}}
	l.markClosed = sync.OnceFunc(func() { close(l.closed) })
	return l
}

// Accept returns the next connection, once it fits within the limit.
func (l *Listener) Accept() (net.Conn, error) {
	netConn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: netConn, listener: l}
	limit := l.options.Connections
	if descriptors.InReserve(netConn) { // evict slow connections, so that operators can still connect
		limit = min(limit, descriptors.Current().HTTPConnections())
	}
	for {
		admitted, slowest := l.admit(c, limit)
		if admitted {
			return c, nil
		}
		if slowest != nil {
			slowest.abort()
			continue
		}
		select {
		case <-l.slotFreed:
		case <-time.After(evictionGracePeriod / 4):
		case <-l.closed:
			netConn.Close()
			return nil, net.ErrClosed
		}
	}
}

// Close closes the listener, and leaves its connections open.
func (l *Listener) Close() error {
	l.markClosed()
	return l.Listener.Close()
}

// admit adds c if it fits within limit. Otherwise it returns the connection to evict, or nil if none can be
// evicted yet. Connections without a request in progress are evicted first, because they lose the least work.
// Protected connections are exempt unless they use more than half of the limit.
func (l *Listener) admit(c *conn, limit int) (admitted bool, slowest *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if len(l.conns) < limit {
		c.waitStart, l.conns[c] = now, struct{}{}
		return true, nil
	}
	protectedCount := 0
	for o := range l.conns {
		if o.protected {
			protectedCount++
		}
	}
	exemptProtected := protectedCount <= limit/2
	for o := range l.conns {
		switch {
		case o.waitStart.IsZero() || o.totalWait(now) < evictionGracePeriod || o.protected && exemptProtected:
		case slowest == nil, slowest.serving && !o.serving, slowest.serving == o.serving && o.totalWait(now) > slowest.totalWait(now):
			slowest = o
		}
	}
	return false, slowest
}

type conn struct {
	net.Conn
	listener *Listener
	requests int // requests served so far; owned by the server's goroutine for this connection

	serving      bool          // a handler runs
	protected    bool          // Protect was called for its latest request
	waitStart    time.Time     // start of the current wait for the client; zero while the server works
	earlierWaits time.Duration // total of the earlier waits during this request
}

// totalWait is how long the client has kept the server waiting, during its request or since its last one.
func (c *conn) totalWait(now time.Time) time.Duration { return c.earlierWaits + now.Sub(c.waitStart) }

// setServing records that a handler has started or returned.
func (c *conn) setServing(serving bool) {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.serving, c.earlierWaits, c.waitStart = serving, 0, time.Time{}
	if serving {
		c.protected = false // behind a proxy, the next request may come from another client
	} else {
		c.waitStart = time.Now()
	}
}

// trackWait runs a read or a write of a handler, during which the server waits for the client.
func (c *conn) trackWait(transfer func([]byte) (int, error), b []byte) (int, error) {
	mu := &c.listener.mu
	start := time.Now()
	mu.Lock()
	c.waitStart = start
	mu.Unlock()
	n, err := transfer(b)
	mu.Lock()
	defer mu.Unlock()
	if c.serving {
		c.earlierWaits, c.waitStart = c.earlierWaits+time.Since(start), time.Time{}
	}
	return n, err
}

// abort closes the connection, and discards a response that the client is not reading.
func (c *conn) abort() {
	c.listener.mu.Lock()
	serving := c.serving
	c.listener.mu.Unlock()
	if tcp, ok := c.Conn.(*net.TCPConn); ok && serving {
		_ = tcp.SetLinger(0) // it is closed either way
	}
	c.Close()
}

// CloseWrite lets the server end its response before it closes a connection with unread input.
func (c *conn) CloseWrite() error {
	if halfCloser, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return halfCloser.CloseWrite()
	}
	return nil
}

// Close closes the connection and frees its slot.
func (c *conn) Close() error {
	l := c.listener
	l.mu.Lock()
	delete(l.conns, c)
	l.mu.Unlock()
	select {
	case l.slotFreed <- struct{}{}:
	default:
	}
	return c.Conn.Close()
}
