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
	// headStart is how long a direct dial runs before relays are tried. headStartBroken applies if the direct
	// path failed recently.
	headStart       = 200 * time.Millisecond
	headStartBroken = 50 * time.Millisecond
	// helloWait replaces headStart once the peer has accepted the connection. It is longer because any
	// further delay is caused by the peer's process, which a relay would not avoid.
	helloWait = time.Second
	// suspectFor is how long a path is presumed broken after its lane was lost.
	suspectFor = 2 * time.Second
	// relayRequestTimeout is how long other nodes may take to open a relayed connection.
	relayRequestTimeout = relayConnectTimeout + time.Second/2
	// unreachableMin and unreachableMax bound the backoff after no relay reached a peer, which is then
	// probably down.
	unreachableMin = 250 * time.Millisecond
	unreachableMax = 2 * time.Second

	// probeInterval is how often a broken direct path is probed. The path must work for a hold time,
	// initially holdMin, before connections return to it. The hold time doubles, up to holdMax, if the path
	// breaks again within ten hold times.
	probeInterval = 2 * time.Second
	probeTimeout  = time.Second
	holdMin       = 4 * time.Second
	holdMax       = 5 * time.Minute
)

// Dialer connects to peers directly, or through a relay node while the direct path is broken. It tracks every
// connection that it has dialed.
type Dialer struct {
	log *slog.Logger
	// Direct dials a peer, and calls onConnected when the peer has accepted the connection. Handshake
	// performs the handshake on a relayed connection.
	Direct        func(ctx context.Context, id string, r port.Role, onConnected func()) (net.Conn, error)
	Handshake     func(ctx context.Context, relayed net.Conn, id string, r port.Role) (net.Conn, error)
	Peers         func() []string               // the connected peers that may serve as relays
	Spawn         func(f func(context.Context)) // runs f until the node stops
	Redial        func(id string)               // reconnects the lane to a peer
	ProbeInterval time.Duration                 // probeInterval by default
	Hold          time.Duration                 // holdMin by default

	mu    sync.Mutex
	paths map[string]*path
}

// path is the routing state for one peer. It is guarded by Dialer.mu.
type path struct {
	conns            map[*dialedConn]struct{}
	broken           bool      // a goroutine is probing the direct path
	suspectUntil     time.Time // the direct path is presumed broken until then
	unreachableUntil time.Time // no relay is tried until then
	backoff          time.Duration
	restoredAt       time.Time // when connections last returned to the direct path
	holdTime         time.Duration
}

// dialedConn is a connection that its Dialer tracks until it is closed.
type dialedConn struct {
	net.Conn
	dialer *Dialer
	id     string
	role   port.Role
	via    string // the relay node; empty if direct
}

func (c *dialedConn) Inner() net.Conn { return c.Conn }

func (c *dialedConn) Close() error {
	c.dialer.mu.Lock()
	if p := c.dialer.paths[c.id]; p != nil {
		delete(p.conns, c)
	}
	c.dialer.mu.Unlock()
	return c.Conn.Close()
}

// NewDialer returns a Dialer. The caller must set its function fields.
func NewDialer(log *slog.Logger) *Dialer {
	return &Dialer{log: log, ProbeInterval: probeInterval, Hold: holdMin, paths: map[string]*path{}}
}

// pathTo returns the path to a peer, creating it if needed. d.mu must be held.
func (d *Dialer) pathTo(id string) *path {
	if d.paths[id] == nil {
		d.paths[id] = &path{conns: map[*dialedConn]struct{}{}}
	}
	return d.paths[id]
}

// attempt is a dial in progress.
type attempt struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set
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

// abort cancels the attempt and closes its connection, if any.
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

// Dial connects to a peer. If the direct dial fails or is slow, it also tries relays and uses the first
// connection that opens. The peer receives only one hello.
func (d *Dialer) Dial(ctx context.Context, id string, r port.Role) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, port.HandshakeTimeout)
	defer cancel()
	connected := make(chan struct{}, 1)
	direct := startAttempt(ctx, func(ctx context.Context) (net.Conn, string, error) {
		c, err := d.Direct(ctx, id, r, func() { await.Wake(connected) })
		return c, "", err
	})
	dialRelayed := func(ctx context.Context) (net.Conn, string, error) { return d.dialViaRelay(ctx, id, r) }
	var relayed *attempt
	var directDone, relayedDone <-chan struct{} = direct.done, nil
	relayTimer := time.NewTimer(d.headStart(id))
	defer relayTimer.Stop()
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
		case <-connected:
			relayTimer.Reset(helloWait)
		case <-relayTimer.C:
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
			relayTimer.Reset(unreachableMin)
		}
	}
}

// DialRelayed connects to a peer through a relay, to test that route. The connection is not tracked.
func (d *Dialer) DialRelayed(ctx context.Context, id string, r port.Role) (net.Conn, error) {
	relayed, _, err := d.dialViaRelay(ctx, id, r)
	if err != nil {
		return nil, err
	}
	return d.Handshake(ctx, relayed, id, r)
}

// finishRelayed performs the handshake on the relayed connection, unless the direct dial has just succeeded.
func (d *Dialer) finishRelayed(ctx context.Context, id string, r port.Role, direct, relayed *attempt) (net.Conn, error) {
	direct.cancel()
	<-direct.done
	if direct.err == nil {
		relayed.abort()
		return d.track(id, r, direct), nil
	}
	conn, err := d.Handshake(ctx, relayed.conn, id, r)
	if err != nil {
		return nil, errors.Join(direct.err, err)
	}
	relayed.conn = conn
	return d.track(id, r, relayed), nil
}

// track records a connection until it is closed.
func (d *Dialer) track(id string, r port.Role, a *attempt) net.Conn {
	c := &dialedConn{Conn: a.conn, dialer: d, id: id, role: r, via: a.via}
	d.mu.Lock()
	p := d.pathTo(id)
	p.conns[c] = struct{}{}
	newlyBroken := a.via != "" && !p.broken
	if newlyBroken {
		p.broken = true
		if !p.restoredAt.IsZero() && time.Since(p.restoredAt) < 10*p.holdTime {
			p.holdTime = min(2*p.holdTime, holdMax)
		} else {
			p.holdTime = d.Hold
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
	if p := d.pathTo(id); p.broken || time.Now().Before(p.suspectUntil) {
		return headStartBroken
	}
	return headStart
}

// dialViaRelay opens a relayed connection to id, and returns it with the relay node's id.
func (d *Dialer) dialViaRelay(ctx context.Context, id string, r port.Role) (net.Conn, string, error) {
	relays := d.relayCandidates(id)
	if len(relays) == 0 {
		return nil, "", errNoRelay
	}
	requestCtx, cancel := context.WithTimeout(ctx, relayRequestTimeout)
	defer cancel()
	c, n, err := raceDials(requestCtx, len(relays), func(ctx context.Context, n int) (net.Conn, error) {
		c, err := d.Direct(ctx, relays[n], port.RoleRelay, func() {})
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

// relayCandidates returns the candidate relay nodes for id, or none during the backoff.
func (d *Dialer) relayCandidates(id string) (ids []string) {
	peers := d.Peers()
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(d.pathTo(id).unreachableUntil) {
		return nil
	}
	for _, p := range peers {
		if p != id && !d.pathTo(p).broken {
			ids = append(ids, p)
		}
	}
	return ids
}

// markUnreachable starts the backoff for a peer that no relay reaches.
func (d *Dialer) markUnreachable(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, now := d.pathTo(id), time.Now()
	if now.Before(p.unreachableUntil) {
		return // another attempt has started it
	}
	p.backoff = min(max(2*p.backoff, unreachableMin), unreachableMax)
	p.unreachableUntil = now.Add(p.backoff)
}

// raceDials runs n attempts concurrently, and returns the first successful one and its index. All others have
// finished when it returns.
func raceDials(ctx context.Context, n int, try func(context.Context, int) (net.Conn, error)) (first net.Conn, index int, err error) {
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
			first, index = r.conn, r.n
			cancel()
		default:
			r.conn.Close()
		}
	}
	if first == nil {
		err = errors.Join(errs...)
	}
	return first, index, err
}

// OnLaneUp resets all backoffs, because the new peer may be able to relay.
func (d *Dialer) OnLaneUp() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.paths {
		p.unreachableUntil, p.backoff = time.Time{}, 0
	}
}

// OnLaneLost is called when the lane to a peer has ended. The peer may be alive but unreachable, so other
// connections might wait for it indefinitely. Connections to the peer and relayed through it are therefore
// closed, so that their users redial. The exceptions are the peer's lane, which is closed already, and
// snapshot transfers, which continue unless silent is true.
func (d *Dialer) OnLaneLost(id string, silent bool) {
	d.mu.Lock()
	d.pathTo(id).suspectUntil = time.Now().Add(suspectFor)
	d.mu.Unlock()
	d.closeMatching(func(c *dialedConn) bool {
		return (silent || c.role != port.RoleBulk) && (c.via == id || c.id == id && c.role != port.RoleLane)
	})
}

// closeMatching closes the connections for which match returns true.
func (d *Dialer) closeMatching(match func(*dialedConn) bool) {
	d.mu.Lock()
	var conns []*dialedConn
	for _, p := range d.paths {
		for c := range p.conns {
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

// ReachesDirectly reports whether the direct path to a peer is believed to work.
func (d *Dialer) ReachesDirectly(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.paths[id]
	return p == nil || !p.broken
}

// Forget drops a node that was removed from the cluster.
func (d *Dialer) Forget(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.paths, id)
}

// probeUntilRestored probes a broken path until it has worked for its hold time.
func (d *Dialer) probeUntilRestored(ctx context.Context, id string) {
	var since time.Time // start of the successful probes; zero after a failure
	for await.For(ctx, d.ProbeInterval) {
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

// recordProbe processes the result of a probe, and reports whether probing is finished.
func (d *Dialer) recordProbe(id string, succeeded bool, since *time.Time) (ended bool) {
	now := time.Now()
	d.mu.Lock()
	p := d.paths[id]
	switch {
	case p == nil || !p.broken:
		d.mu.Unlock()
		return true
	case !succeeded:
		*since = time.Time{}
	case since.IsZero():
		*since = now
	}
	if since.IsZero() || now.Sub(*since) < p.holdTime {
		d.mu.Unlock()
		return false
	}
	p.broken, p.suspectUntil, p.restoredAt = false, time.Time{}, now
	laneRelayed := false
	for c := range p.conns {
		laneRelayed = laneRelayed || c.role == port.RoleLane && c.via != ""
	}
	d.mu.Unlock()
	d.log.Info("peer is directly reachable again", "peer", id)
	d.closeMatching(func(c *dialedConn) bool {
		return c.id == id && c.via != "" && c.role != port.RoleBulk && c.role != port.RoleLane
	})
	if laneRelayed {
		d.Redial(id)
	}
	return true
}

// RelayStats returns the relay node of each relayed peer, and the number of relayed connections.
func (d *Dialer) RelayStats() (via map[string]string, count int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	via = map[string]string{}
	for id, p := range d.paths {
		for c := range p.conns {
			if c.via != "" {
				via[id] = c.via
				count++
			}
		}
	}
	return via, count
}
