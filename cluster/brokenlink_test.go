package cluster

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/port"
)

// faultyLinks holds the state of the network paths between the nodes of a test.
type faultyLinks struct {
	mu     sync.Mutex
	states map[[2]string]linkState // by source node id and target address
}

type linkState int

const (
	linkUp linkState = iota
	linkBlackhole
	linkReject // open connections are reset too
)

// attach routes a node's connections over the links. Pass it to startNode as prepare.
func (w *faultyLinks) attach(c *Cluster) {
	c.cfg.Network = faultyNetwork{Network: c.cfg.Network, links: w, id: c.id}
}

// faultyNetwork is one node's view of faultyLinks.
type faultyNetwork struct {
	port.Network
	links *faultyLinks
	id    string
}

func (n faultyNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	key := [2]string{n.id, addr}
	switch n.links.state(key) {
	case linkBlackhole:
		<-ctx.Done()
		return nil, ctx.Err()
	case linkReject:
		return nil, syscall.ECONNREFUSED
	}
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &faultyConn{Conn: conn, links: n.links, key: key}, nil
}

func (w *faultyLinks) state(key [2]string) linkState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.states[key]
}

// setState sets the state of the link between two nodes, in both directions.
func (w *faultyLinks) setState(a, b *node, s linkState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.states[[2]string{a.id, b.Advertised()}] = s
	w.states[[2]string{b.id, a.Advertised()}] = s
}

// startThreeWithFaultyLinks starts three nodes whose network links can be broken. The nodes stop relaying
// soon after a link is restored.
func startThreeWithFaultyLinks(t testing.TB, change func(*Config)) ([]*node, *faultyLinks) {
	t.Helper()
	w := &faultyLinks{states: map[[2]string]linkState{}}
	nodes := startThreeNodesWith(t, change, func(c *Cluster) {
		w.attach(c)
		c.dialer.ProbeInterval, c.dialer.Hold = 50*time.Millisecond, 100*time.Millisecond
	})
	waitConnected(t, nodes)
	return nodes, w
}

// faultyConn is the dialer's end of a connection over a faulty link. No data passes while the link is in
// state linkBlackhole, and the data flow resumes afterwards.
type faultyConn struct {
	net.Conn
	links *faultyLinks
	key   [2]string

	mu          sync.Mutex
	closed      bool
	deadlines   [2]time.Time // read and write
	undelivered []byte       // received and not yet delivered
}

func (c *faultyConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.Conn.Close()
}

func (c *faultyConn) SetDeadline(t time.Time) error {
	return c.recordDeadlines(t, t, c.Conn.SetDeadline(t))
}

func (c *faultyConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	w := c.deadlines[1]
	c.mu.Unlock()
	return c.recordDeadlines(t, w, c.Conn.SetReadDeadline(t))
}

func (c *faultyConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	r := c.deadlines[0]
	c.mu.Unlock()
	return c.recordDeadlines(r, t, c.Conn.SetWriteDeadline(t))
}

func (c *faultyConn) recordDeadlines(r, w time.Time, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadlines = [2]time.Time{r, w}
	return err
}

// waitPassable waits until the link passes data. direction is 0 for reads and 1 for writes.
func (c *faultyConn) waitPassable(direction int) error {
	for {
		c.mu.Lock()
		closed, deadline := c.closed, c.deadlines[direction]
		c.mu.Unlock()
		switch s := c.links.state(c.key); {
		case closed:
			return net.ErrClosed
		case s == linkReject:
			c.Conn.Close()
			return syscall.ECONNRESET
		case s == linkUp:
			return nil
		case !deadline.IsZero() && time.Now().After(deadline):
			return os.ErrDeadlineExceeded
		}
		clustertest.Pause(time.Millisecond)
	}
}

func (c *faultyConn) Read(b []byte) (int, error) {
	c.mu.Lock()
	undelivered := c.undelivered
	c.mu.Unlock()
	if len(undelivered) == 0 {
		buf := make([]byte, len(b))
		n, err := c.Conn.Read(buf)
		if n == 0 {
			return n, err
		}
		undelivered = buf[:n]
		c.mu.Lock()
		c.undelivered = undelivered
		c.mu.Unlock()
	}
	if err := c.waitPassable(0); err != nil {
		return 0, err
	}
	n := copy(b, undelivered)
	c.mu.Lock()
	c.undelivered = undelivered[n:]
	c.mu.Unlock()
	return n, nil
}

func (c *faultyConn) Write(b []byte) (int, error) {
	if err := c.waitPassable(1); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
