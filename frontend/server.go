package frontend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend/admission"
	"warren/frontend/socketlimit"
	"warren/internal/budget"
	"warren/internal/descriptors"
	"warren/internal/loglimit"
	"warren/mq"
)

// Protocol is a wire protocol for clients.
type Protocol interface {
	// Name is the protocol's name in the audit trail, such as "amqp".
	Name() string
	// Serve runs one connection until it ends. The Server then closes its session and its socket, unless Serve
	// has called Conn.Continue.
	Serve(c *Conn)
}

// Server accepts and tracks the client connections of a node, on any number of listeners.
type Server struct {
	broker              Broker
	config              atomic.Pointer[Config]
	log                 *slog.Logger
	counters            counters
	alternativeCounters counters // see Stats.Alternative
	partCounters        sync.Map // *counters by label; see Stats.Parts
	nextID              atomic.Uint64
	alarm               atomic.Pointer[mq.Alarm] // why publishers are blocked, or nil
	drainReason         atomic.Pointer[mq.Error] // why clients are refused, or nil
	acceptLimiter       acceptLimiter
	loginLines          admission.Lines
	closeRounds         admission.Rounds
	receiveBuffers      *socketlimit.Group
	sendBuffers         *socketlimit.Group
	dropLog             loglimit.Limiter
	outageRefusals      loglimit.Limiter
	wheel               timerWheel      // runs heartbeats and checkConnections
	overdraft           *budget.Account // see overdraftBytes
	txLoadAccount       *budget.Account // see txLoadBytes
	txBlockedAccount    *budget.Account // see txBlockedBytes
	txMetadataBytes     atomic.Int64    // see Transaction.ReserveMetadata
	slowSenders         atomic.Uint64
	orphanSpace         orphanSpace

	memoryPlaces, descriptorPlaces places
	replacedConnections            atomic.Uint64

	writeBuffers sync.Pool // *[]byte for Writer.Buf, so that idle connections keep none

	mu              sync.Mutex         // guards the fields below
	conns           map[string][]*Conn // connections that completed the handshake, by name
	closedTraffic   map[string]Traffic // the total traffic of closed connections, by vhost
	connectionCheck *wheelEntry        // scheduled while conns is not empty
}

// New returns a Server for a broker. It starts no goroutine.
func New(b Broker, c Config, log *slog.Logger) *Server {
	s := &Server{broker: b, log: log, conns: map[string][]*Conn{}, closedTraffic: map[string]Traffic{}}
	s.overdraft = budget.NewAccount(overdraftBytes)
	s.orphanSpace.init()
	s.closeRounds = admission.NewRounds()
	s.txLoadAccount, s.txBlockedAccount = budget.NewAccount(txLoadBytes), budget.NewAccount(txBlockedBytes)
	s.receiveBuffers = socketlimit.NewGroup(socketlimit.Receive(), s.spareMemory)
	s.sendBuffers = socketlimit.NewGroup(socketlimit.Send(), s.spareMemory)
	s.Configure(c)
	return s
}

// Configure replaces the settings for new connections.
func (s *Server) Configure(c Config) {
	c = c.withDefaults()
	s.config.Store(&c)
}

// acceptBatch is the number of connections after which a listener lets all other goroutines run. A crowd then waits in
// the kernel. In the scheduler's queue, it would delay the heartbeats to other nodes until they give this one up.
const acceptBatch = 8

// Serve accepts connections until ctx ends. Then it closes the listener and its connections,
// and returns when the last one has ended.
func (s *Server) Serve(ctx context.Context, ln net.Listener, p Protocol) error {
	var conns sync.WaitGroup
	defer conns.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	for delay, attempts := time.Duration(0), 1; ; attempts++ {
		if attempts%acceptBatch == 0 {
			runtime.Gosched()
		}
		nc, err := ln.Accept()
		switch {
		case err == nil:
			delay = 0
			place, admitted := s.awaitEntry(ctx, nc) // before starting a goroutine, so that a burst cannot use up the reserves
			if !admitted {
				s.recordRefusal(rawSocket(nc).RemoteAddr(), p, descriptors.ErrReserved.Error())
				nc.Close()
				continue
			}
			conns.Add(1)
			go s.startConn(ctx, nc, p, place, conns.Done)
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept: %w", err)
		default: // most likely out of file descriptors, which is temporary
			delay = min(max(2*delay, 5*time.Millisecond), time.Second)
			s.log.Warn("failed to accept a client connection", "protocol", strings.ToUpper(p.Name()), "err", err, "retry", delay)
			select {
			case <-ctx.Done():
			case <-time.After(delay):
			}
		}
	}
}

// errShutdown closes the connections of a listener that stops.
var errShutdown = mq.Errorf(mq.ConnectionForced, "broker forced connection closure with reason 'shutdown'")

// ServeConn runs one connection until it ends or ctx does, and closes it. A panic ends only
// this connection.
func (s *Server) ServeConn(ctx context.Context, nc net.Conn, p Protocol) {
	ended := make(chan struct{})
	s.startConn(ctx, nc, p, nil, func() { close(ended) })
	<-ended
}

// startConn runs a connection until it ends or its protocol calls Conn.Continue. It calls ended when the connection is
// closed. place may be nil.
func (s *Server) startConn(ctx context.Context, nc net.Conn, p Protocol, place *place, ended func()) {
	c, address := s.admit(ctx, nc, p)
	if c == nil {
		nc.Close()
		s.leavePlace(place)
		ended()
		return
	}
	if place != nil {
		c.place = place
		place.conn.Store(c)
	}
	stopWatching := context.AfterFunc(ctx, func() { c.forceClose(errShutdown) })
	c.end = func() {
		c.release()
		stopWatching()
		c.CloseSocket()
		c.untrackBuffers()
		s.counters.connectionsClosed.Add(1)
		s.acceptLimiter.Release(address)
		nc.Close()
		s.leavePlace(place)
		ended()
	}
	c.run(func() {
		if err := c.handshakeTransport(); err != nil {
			c.LogHandshakeFailure(err)
			return
		}
		c.RestartHandshakeTimeout()
		p.Serve(c)
	})
}

// admit returns a new Conn and the address under which it counts in the limits, or nil if it is refused.
func (s *Server) admit(ctx context.Context, nc net.Conn, p Protocol) (*Conn, netip.Addr) {
	if s.Draining() {
		return nil, netip.Addr{}
	}
	config := s.config.Load()
	config.Socket.apply(rawSocket(nc))
	deadline := time.Now().Add(config.HandshakeTimeout)
	peer := awaitPeerAddress(ctx, nc, deadline)
	address, limits := addressOf(peer), config.Entrance
	if _, internal := nc.(Internal); internal {
		limits = AcceptLimits{}
	}
	if reason := s.acceptLimiter.Acquire(address, limits, time.Now()); reason != "" {
		s.recordRefusal(peer, p, reason)
		return nil, address
	}
	s.counters.connectionsOpened.Add(1)
	c := newConn(ctx, s, config, nc, p.Name(), deadline)
	c.trackBuffers()
	return c, address
}

// recordRefusal counts, logs and records a connection that a limit closes before its handshake.
func (s *Server) recordRefusal(peer net.Addr, p Protocol, reason string) {
	s.counters.connectionErrors.Add(1)
	s.acceptLimiter.LogRefusal(s.log, peer, reason)

	limit := mq.Error{Code: mq.ResourceError, Text: reason}
	s.config.Load().Audit(limit.Failure("connect", mq.Author{Address: peer.String(), Via: p.Name()}, ""))
}

// Drain closes all connections with the given reason, and closes new connections immediately, so that clients
// move to other nodes.
func (s *Server) Drain(reason string) {
	e := &mq.Error{Code: mq.ConnectionForced, Text: reason}
	if s.drainReason.CompareAndSwap(nil, e) {
		for _, c := range s.connections() { // Start closes those that are still in their handshake
			c.forceClose(e)
		}
	}
}

// Draining reports whether Drain is in effect.
func (s *Server) Draining() bool { return s.drainReason.Load() != nil }

// Revive ends a Drain, so that the Server accepts connections again.
func (s *Server) Revive() { s.drainReason.Store(nil) }
