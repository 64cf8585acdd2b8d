package relay

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/port"
)

const (
	// headStart is what the direct way has before other nodes are asked, and
	// headStartBroken what it has when it was found broken a moment ago.
	headStart       = 200 * time.Millisecond
	headStartBroken = 50 * time.Millisecond
	// helloWait is what a peer that took the connection has: its process is
	// busy or hangs, and the link is not to blame.
	helloWait = time.Second
	// suspectFor is how long after its silence a link is taken to be broken.
	suspectFor = 2 * time.Second
	// relayRequestTimeout is how long the others have to open a way.
	relayRequestTimeout = relayConnectTimeout + time.Second/2
	// unreachableMin and unreachableMax: a peer that no other node reaches either is mostly
	// down, and the others are not asked again for so long.
	unreachableMin = 250 * time.Millisecond
	unreachableMax = 2 * time.Second
	// unsupportedFor is how long a peer of a build that carries nothing is not asked.
	unsupportedFor = time.Minute

	// probeInterval is how often a broken link is tried, and holdMin for how long it
	// must have worked before connections go back to it. That is doubled, up to
	// holdMax, for a link that breaks again before it has held ten times as long.
	probeInterval = 2 * time.Second
	probeTimeout  = time.Second
	holdMin       = 4 * time.Second
	holdMax       = 5 * time.Minute
)

// Dialer reaches peers: directly, or by way of another node while the link is
// broken. It knows every connection for frames that this node has dialled.
type Dialer struct {
	log *slog.Logger
	// Direct dials a peer, and calls reached when it has taken the connection; Enter says
	// the hello of one that another node carries on.
	Direct func(ctx context.Context, id string, r port.Role, reached func()) (net.Conn, error)
	Enter  func(ctx context.Context, relayed net.Conn, id string, r port.Role) (net.Conn, error)
	Peers  func() []string               // those with a lane
	Spawn  func(f func(context.Context)) // runs f until the node stops
	Redial func(id string)               // has the lane to a peer dialled anew
	Look   time.Duration                 // probeInterval
	Hold   time.Duration                 // holdMin

	mu          sync.Mutex
	paths       map[string]*path
	unsupported map[string]time.Time // peers that carry nothing, and since when that is known
}

// path is how one peer is reached. It is guarded by Dialer.mu.
type path struct {
	conns            map[*dialedConn]struct{}
	broken           bool      // somebody looks when the link works again
	suspectUntil     time.Time // the link is taken to be broken until then
	unreachableUntil time.Time // no other node is asked until then
	backoff          time.Duration
	restoredAt       time.Time // when connections went back to the link last
	hold             time.Duration
}

// dialedConn is a connection that its dialer knows of until it is closed.
type dialedConn struct {
	net.Conn
	dialer *Dialer
	id     string
	role   port.Role
	via    string // the node that carries it; empty: none
}

// Inner is the connection itself.
func (c *dialedConn) Inner() net.Conn { return c.Conn }

// Close closes the connection.
func (c *dialedConn) Close() error {
	c.dialer.mu.Lock()
	if p := c.dialer.paths[c.id]; p != nil {
		delete(p.conns, c)
	}
	c.dialer.mu.Unlock()
	return c.Conn.Close()
}

// NewDialer makes a dialer of which the functions are still to be set.
func NewDialer(log *slog.Logger) *Dialer {
	return &Dialer{log: log, Look: probeInterval, Hold: holdMin, paths: map[string]*path{}, unsupported: map[string]time.Time{}}
}

// pathTo is the way to a peer. mu must be held.
func (d *Dialer) pathTo(id string) *path {
	if d.paths[id] == nil {
		d.paths[id] = &path{conns: map[*dialedConn]struct{}{}}
	}
	return d.paths[id]
}

// attempt is a connection in the making.
type attempt struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when what follows is set
	conn   net.Conn
	via    string
	err    error
}

func startAttempt(ctx context.Context, dial func(context.Context) (net.Conn, string, error)) *attempt {
	ctx, cancel := context.WithCancel(ctx)
	a := &attempt{cancel: cancel, done: make(chan struct{})}
	go func() { // ends with ctx at the latest
		a.conn, a.via, a.err = dial(ctx)
		close(a.done)
	}()
	return a
}

// abort ends the attempt, and closes what has come of it.
func (a *attempt) abort() {
	if a == nil {
		return
	}
	a.cancel()
	<-a.done
	if a.conn != nil {
		a.conn.Close()
	}
}

// Dial connects to a peer. One that does not take the connection, or not soon, is
// asked for by way of the others as well, and the first way that is open counts:
// the peer hears one hello.
func (d *Dialer) Dial(ctx context.Context, id string, r port.Role) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, port.HandshakeTimeout)
	defer cancel()
	reached := make(chan struct{}, 1)
	direct := startAttempt(ctx, func(ctx context.Context) (net.Conn, string, error) {
		c, err := d.Direct(ctx, id, r, func() { await.Wake(reached) })
		return c, "", err
	})
	dialRelayed := func(ctx context.Context) (net.Conn, string, error) { return d.dialViaRelay(ctx, id, r) }
	var relayed *attempt
	var directDone, relayedDone <-chan struct{} = direct.done, nil
	next := time.NewTimer(d.headStart(id))
	defer next.Stop()
	for {
		select {
		case <-directDone:
			if direct.err == nil {
				relayed.abort()
				return d.track(id, r, direct), nil
			}
			if directDone = nil; ctx.Err() != nil {
				relayed.abort()
				return nil, direct.err
			}
			if relayed == nil {
				relayed = startAttempt(ctx, dialRelayed)
				relayedDone = relayed.done
			}
		case <-reached:
			next.Reset(helloWait)
		case <-next.C:
			if relayed == nil {
				relayed = startAttempt(ctx, dialRelayed)
				relayedDone = relayed.done
			}
		case <-relayedDone:
			if relayed.err == nil {
				return d.finishRelayed(ctx, id, r, direct, relayed)
			}
			if directDone == nil {
				return nil, errors.Join(direct.err, relayed.err)
			}
			relayed, relayedDone = nil, nil
			next.Reset(unreachableMin)
		}
	}
}

// finishRelayed says the hello on the connection that another node carries, unless the
// direct way has opened in the same moment.
func (d *Dialer) finishRelayed(ctx context.Context, id string, r port.Role, direct, relayed *attempt) (net.Conn, error) {
	direct.cancel()
	<-direct.done
	if direct.err == nil {
		relayed.abort()
		return d.track(id, r, direct), nil
	}
	conn, err := d.Enter(ctx, relayed.conn, id, r)
	if err != nil {
		return nil, errors.Join(direct.err, err)
	}
	relayed.conn = conn
	return d.track(id, r, relayed), nil
}

// track notes a connection until it is closed.
func (d *Dialer) track(id string, r port.Role, a *attempt) net.Conn {
	c := &dialedConn{Conn: a.conn, dialer: d, id: id, role: r, via: a.via}
	d.mu.Lock()
	to := d.pathTo(id)
	to.conns[c] = struct{}{}
	newlyBroken := a.via != "" && !to.broken
	if newlyBroken {
		to.broken = true
		if !to.restoredAt.IsZero() && time.Since(to.restoredAt) < 10*to.hold {
			to.hold = min(2*to.hold, holdMax)
		} else {
			to.hold = d.Hold
		}
	}
	d.mu.Unlock()
	if newlyBroken {
		d.log.Warn("peer is not directly reachable; relaying connections through another node", "peer", id, "via", a.via)
		d.Spawn(func(ctx context.Context) { d.probeUntilRestored(ctx, id) })
	}
	return c
}

func (d *Dialer) headStart(id string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if to := d.pathTo(id); to.broken || time.Now().Before(to.suspectUntil) {
		return headStartBroken
	}
	return headStart
}

// dialViaRelay finds a node that carries a connection to id.
func (d *Dialer) dialViaRelay(ctx context.Context, id string, r port.Role) (net.Conn, string, error) {
	relays := d.relays(id)
	if len(relays) == 0 {
		return nil, "", errNoRelay
	}
	requestCtx, cancel := context.WithTimeout(ctx, relayRequestTimeout)
	defer cancel()
	c, n, err := race(requestCtx, len(relays), func(ctx context.Context, n int) (net.Conn, error) {
		c, err := d.Direct(ctx, relays[n], port.RoleVia, func() {})
		if errors.Is(err, port.ErrBadRole) {
			d.mu.Lock()
			d.unsupported[relays[n]] = time.Now()
			d.mu.Unlock()
		}
		if err != nil {
			return nil, err
		}
		if err := requestRelay(ctx, c, id, r); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	})
	if err != nil {
		if ctx.Err() == nil {
			d.markUnreachable(id)
		}
		return nil, "", err
	}
	return c, relays[n], nil
}

// relays are the nodes to ask for a way to id: none if they have just been asked.
func (d *Dialer) relays(id string) (ids []string) {
	peers := d.Peers()
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(d.pathTo(id).unreachableUntil) {
		return nil
	}
	for _, p := range peers {
		if p != id && !d.pathTo(p).broken && time.Since(d.unsupported[p]) > unsupportedFor {
			ids = append(ids, p)
		}
	}
	return ids
}

// markUnreachable notes that nobody reaches a peer.
func (d *Dialer) markUnreachable(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	to, now := d.pathTo(id), time.Now()
	if now.Before(to.unreachableUntil) {
		return // another connection's attempt has said so
	}
	to.backoff = min(max(2*to.backoff, unreachableMin), unreachableMax)
	to.unreachableUntil = now.Add(to.backoff)
}

// race makes n attempts at once, and returns the first that gets through and its
// number. The others have ended by then.
func race(ctx context.Context, n int, try func(context.Context, int) (net.Conn, error)) (first net.Conn, which int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		n    int
		conn net.Conn
		err  error
	}
	results := make(chan result)
	for i := range n {
		go func() {
			c, err := try(ctx, i)
			results <- result{i, c, err}
		}()
	}
	var errs []error
	for range n {
		switch r := <-results; {
		case r.err != nil:
			errs = append(errs, r.err)
		case first == nil:
			first, which = r.conn, r.n
			cancel()
		default:
			r.conn.Close()
		}
	}
	if first == nil {
		err = errors.Join(errs...)
	}
	return first, which, err
}

// Up notes that a lane has come up: whoever it leads to may be a way to others.
func (d *Dialer) Up() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, to := range d.paths {
		to.unreachableUntil, to.backoff = time.Time{}, 0
	}
}

// Lost notes that a lane has ended, and that a peer which lives may not be reached
// any more: what it hears, and whether it has closed a connection, may not come
// back. The connections to it, and those that it carries, are closed, for whoever
// needs them to dial anew. The lane to it has ended already, and snapshots go on
// unless the peer is silent.
func (d *Dialer) Lost(id string, silent bool) {
	d.mu.Lock()
	d.pathTo(id).suspectUntil = time.Now().Add(suspectFor)
	d.mu.Unlock()
	d.closeMatching(func(c *dialedConn) bool {
		return (silent || c.role != port.RoleBulk) && (c.via == id || c.id == id && c.role != port.RoleLane)
	})
}

// closeMatching closes some of the connections.
func (d *Dialer) closeMatching(match func(*dialedConn) bool) {
	d.mu.Lock()
	var conns []*dialedConn
	for _, to := range d.paths {
		for c := range to.conns {
			if match(c) {
				conns = append(conns, c)
			}
		}
	}
	d.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// Reaches reports whether the link to a peer is whole, as far as this node knows.
func (d *Dialer) Reaches(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	to := d.paths[id]
	return to == nil || !to.broken
}

// Forget drops a node that was removed from the cluster.
func (d *Dialer) Forget(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.paths, id)
}

// probeUntilRestored looks until a broken link has worked for long enough.
func (d *Dialer) probeUntilRestored(ctx context.Context, id string) {
	var since time.Time // it has worked at each look; zero: not at the last one
	for await.For(ctx, d.Look) {
		probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
		c, err := d.Direct(probeCtx, id, port.RoleCall, func() {})
		cancel()
		if err == nil {
			c.Close()
		}
		if ended := d.recordProbe(id, err == nil, &since); ended {
			return
		}
	}
}

// recordProbe draws the conclusion of a look, and reports whether it was the last.
func (d *Dialer) recordProbe(id string, works bool, since *time.Time) (ended bool) {
	now := time.Now()
	d.mu.Lock()
	to := d.paths[id]
	switch {
	case to == nil || !to.broken:
		d.mu.Unlock()
		return true
	case !works:
		*since = time.Time{}
	case since.IsZero():
		*since = now
	}
	if since.IsZero() || now.Sub(*since) < to.hold {
		d.mu.Unlock()
		return false
	}
	to.broken, to.suspectUntil, to.restoredAt = false, time.Time{}, now
	lane := false
	for c := range to.conns {
		lane = lane || c.role == port.RoleLane && c.via != ""
	}
	d.mu.Unlock()
	d.log.Info("peer is directly reachable again", "peer", id)
	d.closeMatching(func(c *dialedConn) bool {
		return c.id == id && c.via != "" && c.role != port.RoleBulk && c.role != port.RoleLane
	})
	if lane {
		d.Redial(id)
	}
	return true
}

// Detours are the peers that something goes to by way of another node, with that
// node; and how many connections do.
func (d *Dialer) Detours() (via map[string]string, count int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	via = map[string]string{}
	for id, to := range d.paths {
		for c := range to.conns {
			if c.via != "" {
				via[id] = c.via
				count++
			}
		}
	}
	return via, count
}
