package frontend

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"warren/internal/socket"
)

// A reader that waits for the broker does not see its client leave. The Server therefore asks the kernel about each
// connection that is not being read, whatever it waits for, and below all layers such as TLS.

const (
	// OrphanTimeout is how long a connection may make no progress after its client has gone. It does not limit the
	// messages that wait for an alarm; see orphans.go.
	OrphanTimeout = 30 * time.Second

	departureCheckInterval = time.Second
	// firstCheckDelay is when a wait checks its own socket for the second time. Many publishers leave right after
	// their message, and thousands can do so within departureCheckInterval.
	firstCheckDelay = 10 * time.Millisecond

	// A probe makes a closed socket discard what it has not sent, so the first one waits for as long as a client that has
	// gone may keep its deliveries. Both constants count checks.
	checksBeforeProbe, checksBetweenProbes = int32(OrphanTimeout / departureCheckInterval), 5
	// unansweredTimeout matches the time after which TCP keepalives end an idle connection.
	unansweredTimeout = (keepAliveProbes + 1) * keepAliveInterval
)

// errDeparted ends a wait of a client that has gone.
var errDeparted = errors.New("the client has gone")

// departure is what a connection knows about the end of its input.
type departure struct {
	detected atomic.Bool
	probeDue atomic.Bool // the writer must send its next heartbeat, even after other output
	// skipsRequests is set once a request has given up waiting for orphans; see AwaitOrphans.
	skipsRequests atomic.Bool

	// Conn.mu guards these.
	unreadChecks     int32  // consecutive checks without a read
	bytesReceived    uint64 // at the last check
	heartbeatTimeout time.Duration
	probe            func() // see Heartbeats.Probe
	waits            map[context.Context]context.CancelCauseFunc
}

// checkConnections runs on the timer wheel while the Server has connections.
func (s *Server) checkConnections(now time.Time) (next time.Time) {
	for _, c := range s.unreadConnections() {
		c.checkUnread()
	}
	if !isMemoryShort(s.backstop()) {
		s.memoryPlaces.promoteAll()
	}
	return now.Add(departureCheckInterval)
}

func (s *Server) unreadConnections() (unread []*Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conns := range s.conns {
		for _, c := range conns {
			if !c.in.reading.Load() {
				unread = append(unread, c)
			}
		}
	}
	return unread
}

// checkUnread finds out whether the client of a connection that is not being read is still there.
func (c *Conn) checkUnread() {
	if c.checkDeparted() {
		return
	}
	d, received := &c.departure, c.in.bytesReceived.Load()
	c.mu.Lock()
	if received != d.bytesReceived {
		d.bytesReceived, d.unreadChecks = received, 0
	}
	d.unreadChecks++
	checks, probe, timeout := d.unreadChecks, d.probe, max(d.heartbeatTimeout, unansweredTimeout)
	c.mu.Unlock()

	raw := rawSocket(c.nc)
	switch {
	case checks < checksBeforeProbe || checks%checksBetweenProbes != 0:
	case socket.UnansweredFor(raw) > timeout:
		socket.EndInput(raw)
	case c.blockedByAlarm.Load() && !c.mayHoldUpOthers():
		// A probe could destroy messages in the client's socket.
	case probe != nil && socket.MayHideHangUp(raw):
		d.probeDue.Store(true)
		probe()
	}
}

// mayHoldUpOthers reports whether other clients may be waiting for the connection's deliveries or exclusive queues.
func (c *Conn) mayHoldUpOthers() bool {
	owner, canTell := c.session.(queueOwner)
	return c.isConsumer() || canTell && owner.OwnsNamedQueue()
}

// checkDeparted reports whether the client has gone. It may make a system call.
func (c *Conn) checkDeparted() bool {
	if !c.departure.detected.Load() && socket.HasHungUp(rawSocket(c.nc)) {
		c.markDeparted()
	}
	return c.departure.detected.Load()
}

// markDeparted ends the calls of waitWhilePresent, and limits all other waits.
func (c *Conn) markDeparted() {
	if c.departure.detected.Swap(true) {
		return
	}
	c.CancelWhenStalled(OrphanTimeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cancel := range c.departure.waits {
		cancel(errDeparted)
	}
}

// hasWaitsWhilePresent reports whether markDeparted would end a wait.
func (c *Conn) hasWaitsWhilePresent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.departure.waits) > 0 && !c.departure.detected.Load()
}

// ReportWriteFailure ends a connection whose writer has failed. If the client has hung up, the reader still gets all
// that it has sent. The context ends after OrphanTimeout without progress.
func (c *Conn) ReportWriteFailure() {
	if !socket.HasHungUp(rawSocket(c.nc)) {
		c.CloseSocket()
	}
	c.markDeparted()
}

// waitWhilePresent calls wait, and ends it with errDeparted when the client has gone.
func (c *Conn) waitWhilePresent(ctx context.Context, wait func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer c.addWait(ctx, cancel)()
	if c.checkDeparted() {
		return errDeparted
	}
	c.checkSoon(ctx, firstCheckDelay)
	err := wait(ctx)
	if err != nil && context.Cause(ctx) == errDeparted {
		return errDeparted
	}
	return err
}

func (c *Conn) addWait(ctx context.Context, cancel context.CancelCauseFunc) (remove func()) {
	d := &c.departure
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.waits == nil {
		d.waits = map[context.Context]context.CancelCauseFunc{}
	}
	d.waits[ctx] = cancel
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(d.waits, ctx)
	}
}

// checkSoon calls checkDeparted at growing intervals, until ctx ends or the Server's own checks are as frequent.
func (c *Conn) checkSoon(ctx context.Context, delay time.Duration) {
	if delay >= departureCheckInterval {
		return
	}
	time.AfterFunc(delay, func() {
		if ctx.Err() == nil && !c.checkDeparted() {
			c.checkSoon(ctx, 2*delay)
		}
	})
}
