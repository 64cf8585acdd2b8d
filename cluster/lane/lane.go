// Package lane carries the broker's frames between nodes: in order, over one connection per pair of nodes,
// with a notification when that connection ends. It does not interpret frames or locate peers.
package lane

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/wire"
	"warren/internal/buffer"
	"warren/internal/readmostly"
)

// Limits and timeouts.
const (
	// FrameBytesMax is the largest frame that can be sent or received.
	FrameBytesMax = 32 << 20
	// frameStepBytes limits the memory allocated for a frame before its data arrives.
	frameStepBytes = 2 << 20
	lanePing       = 1 << 31 // the length field of a ping
	// PingInterval is how often each side of a lane sends a ping.
	PingInterval = 250 * time.Millisecond
	// silenceMax is how long a lane stays open without data.
	silenceMax = 4 * PingInterval
	// silenceSteps is the number of steps in which silence is measured; see timeoutReader.
	silenceSteps = 3
	redialMin    = 10 * time.Millisecond
	redialMax    = time.Second
)

// Handler receives the events of lanes. Calls for one peer are serialized and ordered: PeerUp, frames,
// PeerDown, PeerUp, and so on. Calls for different peers are concurrent. A handler that blocks stalls that
// peer's lane, and after some seconds the peer closes it.
type Handler interface {
	// PeerUp is called when frames can be exchanged with id. For the node's own id it is called once, when
	// the node has joined the cluster.
	PeerUp(id string)
	// PeerDown is called after the last frame of a connection. Frames that were sent may have been lost.
	PeerDown(id string)
	// Frame delivers a frame, which the handler may keep and modify.
	Frame(from string, frame []byte)
}

// Stats are the cumulative counters of all lanes.
type Stats struct {
	FramesSent, FramesReceived uint64
	BytesSent, BytesReceived   uint64
	Ups, Downs                 uint64
	WaitingBytes               int64 // currently queued
}

type laneCounters struct {
	framesSent, framesReceived, bytesSent, bytesReceived, ups, downs atomic.Uint64
}

// Lanes are the broker's connections: one per pair of nodes, dialed by the node with the lower id.
type Lanes struct {
	self    string
	log     *slog.Logger
	Handler Handler
	dial    func(ctx context.Context, id string) (net.Conn, error)
	// OnUp and OnDown notify crash detection. OnLost reports that the network path to a peer may be broken;
	// silent is true if the path is known to have failed. The callbacks must not block.
	OnUp, OnDown func(id string)
	OnLost       func(id string, silent bool)
	// DropsLargePackets reports whether the path to a peer is known to do so. It must not block.
	DropsLargePackets func(id string) bool
	// Buffers is the pool for frames. The handler may return frames to it.
	Buffers  buffer.Pool
	counters laneCounters
	loopback atomic.Pointer[loopback] // nil until the node adds itself

	mu     sync.RWMutex
	peers  readmostly.Map[string, *lane] // may be read without mu
	closed bool
	work   sync.WaitGroup
}

// lane is the connection state for one peer. Its goroutine makes all handler calls for that peer.
type lane struct {
	id            string
	owner         *Lanes
	sendQueue     atomic.Pointer[wire.SendQueue] // nil while down
	redial        chan struct{}                  // cap 1: the address may have changed
	acceptedConns chan net.Conn                  // cap 1: the peer's newest connection
	stop          context.CancelFunc

	mu            sync.Mutex
	conn          net.Conn  // the current connection
	connectedAt   time.Time // when sendQueue was set
	peerNoticedAt time.Time // the latest time at which the peer notices the end of the last connection
}

// New returns an empty set of lanes for node self. Set the handler and callbacks before the first Add.
func New(self string, log *slog.Logger, dial func(context.Context, string) (net.Conn, error)) *Lanes {
	return &Lanes{self: self, log: log, dial: dial,
		OnUp: func(string) {}, OnDown: func(string) {}, OnLost: func(string, bool) {}, DropsLargePackets: func(string) bool { return false }}
}

// Add opens a lane to a peer if there is none. For the node's own id it opens the loopback lane.
func (ls *Lanes) Add(ctx context.Context, id string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.closed || ls.peers.Get(id) != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	l := &lane{id: id, owner: ls, redial: make(chan struct{}, 1), acceptedConns: make(chan net.Conn, 1), stop: cancel}
	ls.peers.Set(id, l)
	if id == ls.self {
		ls.startLoopback(ctx)
		return
	}
	ls.work.Go(func() { l.run(ctx) })
}

// Remove closes the lane to a peer that has left permanently.
func (ls *Lanes) Remove(id string) {
	ls.mu.Lock()
	l := ls.peers.Get(id)
	if id != ls.self {
		ls.peers.Delete(id)
	}
	ls.mu.Unlock()
	if l != nil && id != ls.self {
		l.stop()
		l.closeConn()
	}
}

// Disconnect closes the current connection to a peer, if any. The lane then reconnects.
func (ls *Lanes) Disconnect(id string) {
	if l := ls.get(id); l != nil {
		l.closeConn()
	}
}

// Has reports whether there is a lane to a peer, up or down.
func (l *Lanes) Has(id string) bool { return l.get(id) != nil }

// IsUp reports whether frames can be sent to a peer.
func (ls *Lanes) IsUp(id string) bool {
	l := ls.get(id)
	return l != nil && l.isUp()
}

// IsDown reports whether a lane to a peer exists and is disconnected.
func (ls *Lanes) IsDown(id string) bool {
	l := ls.get(id)
	return l != nil && !l.isUp()
}

func (ls *Lanes) get(id string) *lane { return ls.peers.Get(id) }

// Send queues a frame for a peer; see Cluster.Send.
func (ls *Lanes) Send(to string, frame []byte) bool { return ls.send(to, frame, nil) }

// SendOwned is like Send, but takes exclusive ownership of the frame, and returns it to Buffers once written.
func (ls *Lanes) SendOwned(to string, frame []byte) bool { return ls.send(to, frame, &ls.Buffers) }

func (ls *Lanes) send(to string, frame []byte, pool *buffer.Pool) bool {
	if len(frame) > FrameBytesMax {
		ls.log.Error("dropped an inter-node frame that is too long", "peer", to, "bytes", len(frame), "kind", frame[0])
		return false
	}
	if !ls.queueFrame(to, frame, pool) {
		return false
	}
	ls.counters.framesSent.Add(1)
	ls.counters.bytesSent.Add(uint64(len(frame)))
	return true
}

func (ls *Lanes) queueFrame(to string, frame []byte, pool *buffer.Pool) bool {
	if to == ls.self {
		l := ls.loopback.Load()
		return l != nil && l.send(frame)
	}
	l := ls.get(to)
	if l == nil {
		return false
	}
	out := l.sendQueue.Load()
	if out == nil {
		return false
	}
	f := wire.Frame{HeadBytes: 4, Body: frame, Pool: pool}
	binary.BigEndian.PutUint32(f.Head[:], uint32(len(frame)))
	ok, _ := out.Push(f)
	return ok
}

// Connected returns the peers whose lane is up, excluding this node.
func (ls *Lanes) Connected() (ids []string) {
	ls.mu.RLock()
	defer ls.mu.RUnlock()
	for id, l := range ls.peers.Snapshot() {
		if id != ls.self && l.sendQueue.Load() != nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// ConnectedFor returns the age of the connection to a peer, or 0 if there is none.
func (ls *Lanes) ConnectedFor(id string) time.Duration {
	l := ls.get(id)
	if l == nil || !l.isUp() {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.connectedAt)
}

// DisconnectedFor returns a lower bound on how long a peer has known that its last connection to this node
// ended.
func (ls *Lanes) DisconnectedFor(id string) time.Duration {
	l := ls.get(id)
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(0, time.Since(l.peerNoticedAt))
}

// Accept takes a connection that a peer dialed. It replaces any older one, which the peer has abandoned.
func (ls *Lanes) Accept(ctx context.Context, c net.Conn, from string) {
	ls.Add(ctx, from)
	l := ls.get(from)
	if l == nil || from > ls.self {
		c.Close() // stopping, or this node is the one that dials
		return
	}
	oldConn := l.currentConn() // read before c is handed over, because c may then become the current connection
	wasUp := l.sendQueue.Load() != nil
	for {
		select {
		case l.acceptedConns <- c:
			if oldConn != nil {
				oldConn.Close()
			}
			if wasUp { // the peer noticed a failure that this node did not
				ls.OnLost(from, true)
			}
			return
		case old := <-l.acceptedConns:
			old.Close()
		}
	}
}

// Redial makes the lane to a peer dial immediately, because its address has changed.
func (ls *Lanes) Redial(id string) {
	if l := ls.get(id); l != nil {
		select {
		case l.redial <- struct{}{}:
		default:
		}
	}
}

// Stats returns the counters of all lanes.
func (ls *Lanes) Stats() Stats {
	c := &ls.counters
	s := Stats{
		FramesSent: c.framesSent.Load(), FramesReceived: c.framesReceived.Load(),
		BytesSent: c.bytesSent.Load(), BytesReceived: c.bytesReceived.Load(),
		Ups: c.ups.Load(), Downs: c.downs.Load(),
	}
	if l := ls.loopback.Load(); l != nil {
		s.WaitingBytes = int64(l.pendingBytes())
	}
	ls.mu.RLock()
	defer ls.mu.RUnlock()
	for _, l := range ls.peers.Snapshot() {
		if out := l.sendQueue.Load(); out != nil {
			s.WaitingBytes += int64(out.PendingBytes())
		}
	}
	return s
}

// Close closes every lane and waits for the handler's last calls.
func (ls *Lanes) Close() {
	ls.mu.Lock()
	ls.closed = true
	for _, l := range ls.peers.Snapshot() {
		l.stop()
		l.closeConn()
	}
	ls.mu.Unlock()
	ls.work.Wait()
}

func (l *lane) isUp() bool {
	if l.id == l.owner.self {
		self := l.owner.loopback.Load()
		return self != nil && !self.closed.Load()
	}
	return l.sendQueue.Load() != nil
}

func (l *lane) closeConn() {
	if c := l.currentConn(); c != nil {
		c.Close()
	}
}

func (l *lane) currentConn() net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn
}

func (l *lane) run(ctx context.Context) {
	wait := time.Duration(0) // redial immediately after a stable connection
	for {
		c := l.connect(ctx, wait)
		if c == nil {
			break
		}
		start := time.Now()
		l.serve(ctx, c)
		wait = 0
		if time.Since(start) < redialMax {
			wait = redialMin
		}
	}
	select {
	case c := <-l.acceptedConns:
		c.Close()
	default:
	}
}

// connect returns the next connection: it dials after wait, or waits to be dialed. It returns nil when ctx is
// done.
func (l *lane) connect(ctx context.Context, wait time.Duration) net.Conn {
	if l.id < l.owner.self {
		select {
		case c := <-l.acceptedConns:
			return c
		case <-ctx.Done():
			return nil
		}
	}
	for {
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-l.redial:
			wait = 0
		case <-ctx.Done():
			t.Stop()
			return nil
		}
		t.Stop()
		c, err := l.owner.dial(ctx, l.id)
		if err == nil {
			return c
		}
		l.owner.log.Debug("lane not up yet", "peer", l.id, "err", err)
		wait = min(max(2*wait, redialMin), redialMax)
	}
}

// serve runs one connection, from PeerUp to PeerDown.
func (l *lane) serve(ctx context.Context, c net.Conn) {
	out := newSendQueue()
	out.Gathers = true
	l.mu.Lock()
	l.conn = c
	l.mu.Unlock()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if ctx.Err() != nil {
		c.Close()
		return
	}
	var writer sync.WaitGroup
	writer.Go(func() {
		out.Run(c, PingInterval, (&pinger{lane: l}).next)
		c.Close()
	})
	l.mu.Lock()
	l.connectedAt = time.Now()
	l.mu.Unlock()
	l.sendQueue.Store(out)
	l.owner.counters.ups.Add(1)
	l.owner.OnUp(l.id)
	l.owner.log.Info("inter-node connection established", "peer", l.id)
	l.owner.Handler.PeerUp(l.id)
	err := l.read(c)
	l.mu.Lock()
	l.peerNoticedAt = time.Now().Add(l.peerNoticeDelay(err))
	l.mu.Unlock()
	l.sendQueue.CompareAndSwap(out, nil)
	out.Close()
	c.Close()
	writer.Wait()
	l.owner.counters.downs.Add(1)
	if ctx.Err() == nil {
		l.owner.OnLost(l.id, errors.Is(err, errSilent))
		l.owner.OnDown(l.id)
		l.owner.log.Warn("inter-node connection closed", "peer", l.id, "err", err)
	}
	l.owner.Handler.PeerDown(l.id)
}

// newSendQueue returns an unbounded queue. Senders have flow control windows, and the write timeout
// disconnects a peer that stops reading. Closing a full lane would lose frames between healthy nodes.
func newSendQueue() *wire.SendQueue { return wire.NewSendQueue(math.MaxInt) }

func (l *lane) read(c net.Conn) error {
	r := bufio.NewReaderSize(&timeoutReader{conn: c}, wire.ReadBytes)
	var head [4]byte
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(head[:])
		if n == lanePing {
			continue
		}
		if n > FrameBytesMax {
			return fmt.Errorf("%w: %d bytes", wire.ErrTooLong, n)
		}
		frame, err := wire.ReadBody(r, int(n), frameStepBytes, &l.owner.Buffers)
		if err != nil {
			return err
		}
		l.owner.receive(l.id, frame)
	}
}

func (ls *Lanes) receive(from string, frame []byte) {
	ls.counters.framesReceived.Add(1)
	ls.counters.bytesReceived.Add(uint64(len(frame)))
	ls.Handler.Frame(from, frame)
}
