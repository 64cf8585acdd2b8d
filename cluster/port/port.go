package port

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/cluster/wire"
	"warren/internal/handshake"
	"warren/internal/loglimit"
	"warren/internal/socket"
)

const (
	// HandshakeTimeout limits the time from connecting to the response to the hello.
	HandshakeTimeout = 5 * time.Second
	drainTimeout     = 200 * time.Millisecond
	// handshakesMax limits the accepted connections that have not sent a valid hello yet.
	handshakesMax = 256
	// userTimeout closes a connection whose data is not acknowledged, or whose receiver does not read, for
	// this long.
	userTimeout = 5 * time.Second
	// relayedHandshakeTimeout limits a handshake through a relay node.
	relayedHandshakeTimeout = 2 * time.Second
	bulkUserTimeout         = 60 * time.Second // a follower may not read while it restores a snapshot
)

// Port is a node's cluster port. It passes each accepted connection to the handler of its role.
type Port struct {
	id           *identity.Identity
	keys         *keyring
	gate         Gate
	incarnations *incarnationTable
	log          *slog.Logger
	warnings     loglimit.Limiter
	network      Network
	listener     net.Listener

	// Levels must be set before Serve and the first Dial. With the zero value, the port acts like that of the last release.
	Levels identity.Levels

	// Accept and OnHello must be set before Serve.
	Accept  [RoleEnd]func(ctx context.Context, c net.Conn, h Hello) // handlers by role; each closes its connection
	OnHello func(id, addr string)                                   // called with the address of an accepted peer

	// OnStall and NeedsSmallSegments may be replaced before the first Dial.
	OnStall            func(addr string) // called if a dial's first large packets get no timely response
	NeedsSmallSegments func() bool       // whether to dial as with WithSmallSegments

	Packets    net.PacketConn         // UDP on the same port number, for gossip
	Advertised atomic.Pointer[string] // the address sent to peers

	Dialed, Accepted atomic.Uint64 // connections that completed the handshake
	Refused          atomic.Uint64 // connections that did not
	ChecksumErrors   atomic.Uint64 // connections closed because of corrupt data

	mu      sync.Mutex
	conns   map[net.Conn]struct{}
	stopped bool
	work    sync.WaitGroup
}

// Listen opens the cluster port at addr. secrets are the current and the previous cluster secret, and may be
// empty. gate admits peers that use neither. fatal is called if another process is found to be running as the
// same node.
func Listen(ctx context.Context, network Network, addr string, id *identity.Identity, secrets [][]byte, gate Gate, fatal func(error), log *slog.Logger) (*Port, error) {
	keys, err := newKeyring(secrets, id.Get().ID)
	if err != nil {
		return nil, err
	}
	ln, udp, err := listenBoth(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	m := &Port{id: id, keys: keys, gate: gate, network: network, listener: ln, Packets: udp, log: log, incarnations: newIncarnationTable(fatal),
		conns: map[net.Conn]struct{}{}, OnStall: func(string) {}, NeedsSmallSegments: func() bool { return false }}
	m.Advertised.Store(new(string))
	return m, nil
}

// listenBoth listens on TCP and on UDP with the same port number.
func listenBoth(ctx context.Context, network Network, addr string) (net.Listener, net.PacketConn, error) {
	for tries := 0; ; tries++ {
		ln, err := network.Listen(ctx, addr)
		if err != nil {
			return nil, nil, fmt.Errorf("listen on cluster port: %w", err)
		}
		host, _, _ := net.SplitHostPort(addr)
		_, port, _ := net.SplitHostPort(ln.Addr().String())
		pc, err := network.ListenPacket(ctx, net.JoinHostPort(host, port))
		if err == nil {
			return ln, pc, nil
		}
		ln.Close()
		if !strings.HasSuffix(addr, ":0") || tries == 20 { // port 0: another pair may be free
			return nil, nil, fmt.Errorf("listen on cluster port: %w", err)
		}
	}
}

// Serve accepts connections until Stop.
func (p *Port) Serve(ctx context.Context) {
	p.work.Go(func() { p.run(ctx) }) // Stop waits for run, and so for the accepted connections
}

func (p *Port) run(ctx context.Context) {
	serveCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.work.Go(func() { p.watchPacing(serveCtx) })
	handshakes := make(chan struct{}, handshakesMax)
	for {
		c, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // usually a temporary lack of file descriptors
			p.log.Warn("failed to accept a cluster connection", "err", err)
			await.For(ctx, 50*time.Millisecond)
			continue
		}
		select {
		case handshakes <- struct{}{}:
		default:
			p.Refused.Add(1)
			c.Close()
			continue
		}
		if !p.track(c) {
			return
		}
		p.work.Go(func() {
			defer p.closeConn(c)
			conn, h, err := p.serverHandshake(ctx, c)
			<-handshakes
			if handshake.IsHangUp(err) || errors.Is(err, handshake.ErrProbe) { // a probe of whether the port is open, or of its protocol
				return
			}
			if errors.Is(err, ErrSelf) && incarnationOf(h.flags) == p.incarnations.own { // the join list may name this node
				return
			}
			if err != nil {
				p.Refused.Add(1)
				p.warnAcceptError(hostOf(c.RemoteAddr()).String(), err)
				return
			}
			p.Accepted.Add(1)
			if h.addr != "" {
				p.OnHello(h.ID, h.addr)
			}
			p.Accept[h.Role](ctx, conn, h)
		})
	}
}

// serverHandshake performs TLS and the hello exchange on an accepted connection.
func (p *Port) serverHandshake(ctx context.Context, c net.Conn) (net.Conn, Hello, error) {
	c.SetDeadline(time.Now().Add(HandshakeTimeout))
	conn, key, h, err := p.receiveHello(ctx, c)
	if err != nil {
		return nil, h, err
	}
	self := p.id.Get()
	peer := Peer{ID: h.ID, ClusterID: h.ClusterID, Host: hostOf(c.RemoteAddr()), Incarnation: incarnationOf(h.flags)}
	if key == nil && h.ID != self.ID { // checkHello refuses this node's own id
		if err := p.checkAdmission(ctx, c, peer); err != nil {
			return nil, h, err
		}
	}
	status, err := p.checkHello(conn, self, h)
	if err == nil {
		if err = p.checkIncarnation(ctx, h.ID, incarnationOf(h.flags), h.addr); err != nil {
			status = helloDuplicate
		}
	}
	if err == nil && h.Role != RoleTunnel { // each command line has a new id, which must not be remembered
		p.recordHandshake(peer, key) // before the response, after which the peer may send gossip
	}
	requiredLevel := p.requiredLevel(h.Role)
	if err == nil && requiredLevel > 0 {
		status = helloWantsLevel
	}
	w := HelloResponse{level: byte(p.Levels.Newest), status: status, flags: p.incarnations.own.flags(), ID: self.ID, ClusterID: self.ClusterID, incarnation: self.Incarnation}
	if _, werr := conn.Write(w.append(nil)); werr != nil && err == nil {
		err = fmt.Errorf("answer hello: %w", werr)
	}
	if err == nil && requiredLevel > 0 {
		err = receiveLevel(conn, requiredLevel)
	}
	if err != nil {
		return nil, h, err
	}
	configureSocket(c, h.Role)
	return &trackedConn{Conn: p.withChecksums(conn, h.Role, h.ID), raw: c, port: p, key: key}, h, c.SetDeadline(time.Time{})
}

// receiveHello reads the hello of an accepted connection, inside TLS if the peer starts with TLS. It returns
// the connection that carried the hello, and the TLS key.
func (p *Port) receiveHello(ctx context.Context, c net.Conn) (conn net.Conn, key *secretKey, h Hello, err error) {
	first := make([]byte, len(helloMagic))
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, nil, h, err
	}
	conn = c
	helloReader := io.MultiReader(bytes.NewReader(first), c)
	switch plain := string(first) == helloMagic; {
	case string(first) == wrongPortProbeStart:
		return nil, nil, h, handshake.ErrProbe
	case plain && !p.gate.AllowsPlain():
		p.sendRefusal(c, HelloResponse{status: helloWantsSecret, ID: undisclosedID})
		return nil, nil, h, ErrNoSecret
	case !plain && len(p.keys.secretKeys) > 0:
		t := tls.Server(&prefixedConn{Conn: socket.Wrap(c), prefix: first}, &tls.Config{
			GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
				key = p.keys.byServerName(hello.ServerName)
				return key.creds.config(), nil
			},
		})
		if err := t.HandshakeContext(ctx); err != nil {
			return nil, nil, h, acceptError(err)
		}
		conn, helloReader = t, t
	}
	h, status, err := readHello(helloReader)
	if errors.Is(err, errHasSecret) {
		status = helloHasNoSecret
	}
	if status != helloOK {
		p.sendRefusal(conn, HelloResponse{status: status})
	}
	return conn, key, h, err
}

// sendRefusal sends a refusal, and lets the peer read it before the connection is reset.
func (p *Port) sendRefusal(c net.Conn, w HelloResponse) {
	w.level = byte(p.Levels.Newest)
	c.Write(w.append(nil))
	drain(c)
}

// drain discards pending input, so that Close does not reset the connection before the peer has read the
// response.
func drain(c net.Conn) {
	c.SetReadDeadline(time.Now().Add(drainTimeout))
	io.CopyN(io.Discard, c, helloBytes+AddrBytesMax+4096)
}

// checkHello returns the response status for a well-formed hello.
func (p *Port) checkHello(conn net.Conn, self *identity.File, h Hello) (byte, error) {
	refuse := func(status byte) (byte, error) {
		return status, fmt.Errorf("%s from node %s: %w", h.Role, h.ID,
			HelloResponse{status: status, ID: self.ID, ClusterID: self.ClusterID, incarnation: self.Incarnation}.err())
	}
	if t, ok := conn.(*tls.Conn); ok && !hasCertificateFor(t.ConnectionState(), h.ID) {
		return helloOtherNode, fmt.Errorf("node %s presented the certificate of another node", h.ID)
	}
	bothInCluster := h.ClusterID != "" && self.ClusterID != ""
	switch {
	case p.Accept[h.Role] == nil:
		return refuse(helloBadRole)
	case h.ID == self.ID:
		return refuse(helloSelf)
	case h.Target != "" && h.Target != self.ID:
		return refuse(helloOtherNode)
	case bothInCluster && h.ClusterID != self.ClusterID:
		return refuse(helloOtherCluster)
	case bothInCluster && h.incarnation != self.Incarnation:
		return refuse(helloOtherIncarnation)
	case h.Role.membersOnly() && !bothInCluster:
		return refuse(helloNotFormed)
	}
	return helloOK, nil
}

func acceptError(err error) error {
	if strings.Contains(err.Error(), "remote error: tls: bad certificate") {
		return errRejected
	}
	return fmt.Errorf("TLS: %w", err)
}

// dialTracked connects to addr, and tracks the connection so that Stop closes it.
func (p *Port) dialTracked(ctx context.Context, addr string) (net.Conn, error) {
	if !hasSmallHandshake(ctx) && p.NeedsSmallSegments() {
		ctx = WithSmallSegments(ctx)
	}
	raw, err := p.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if !p.track(raw) {
		return nil, net.ErrClosed
	}
	return raw, nil
}

// Dial opens a connection of role r to node target (empty: any) at addr. It gives up when ctx is done or
// after HandshakeTimeout. onConnected is called when the peer has accepted the connection, before the hello.
// During a secret rotation, Dial tries the current secret first.
func (p *Port) Dial(ctx context.Context, addr, target string, r Role, onConnected func()) (conn net.Conn, w HelloResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	onConnected = sync.OnceFunc(onConnected)
	for _, key := range p.usableKeys() {
		if conn, w, err = p.dialWith(ctx, key, addr, target, r, onConnected); !isSecretMismatch(err) {
			break
		}
	}
	p.warnDialError(addr, err)
	return conn, w, err
}

func (p *Port) dialWith(ctx context.Context, key *secretKey, addr, target string, r Role, onConnected func()) (net.Conn, HelloResponse, error) {
	raw, err := p.dialTracked(ctx, addr)
	if err != nil {
		return nil, HelloResponse{}, err
	}
	onConnected()
	stopWatching := p.watchForStall(ctx, key, addr)
	conn, w, err := p.clientHandshake(ctx, raw, key, target, r)
	stopWatching()
	switch {
	case errors.Is(err, errDuplicate):
		p.onDuplicateReport(w.ID, addr)
	case errors.Is(err, ErrExpelled):
		p.gate.Expel()
	case err == nil:
		err = p.checkIncarnation(ctx, w.ID, incarnationOf(w.flags), addr)
	}
	if err != nil {
		p.closeConn(raw)
		return nil, w, fmt.Errorf("%s to %s: %w", r, addr, err)
	}
	p.recordHandshake(Peer{ID: w.ID, ClusterID: w.ClusterID, Host: hostOf(raw.RemoteAddr()), Incarnation: incarnationOf(w.flags)}, key)
	p.Dialed.Add(1)
	return &trackedConn{Conn: conn, raw: raw, port: p, key: key}, w, nil
}

func (p *Port) recordHandshake(peer Peer, key *secretKey) {
	p.keys.setPeerKey(peer.ID, peerKey{key: key, confirmed: true})
	p.gate.OnHandshake(peer)
}

func (p *Port) clientHandshake(ctx context.Context, raw net.Conn, key *secretKey, target string, r Role) (net.Conn, HelloResponse, error) {
	deadline, _ := ctx.Deadline()
	raw.SetDeadline(deadline)
	defer context.AfterFunc(ctx, func() { raw.SetDeadline(time.Unix(1, 0)) })()
	conn := raw
	if key != nil {
		config := key.creds.config()
		config.ServerName, config.CurvePreferences = key.name, keyExchanges(ctx)
		t := tls.Client(socket.Wrap(raw), config)
		if err := t.HandshakeContext(ctx); err != nil {
			return nil, HelloResponse{}, dialError(err)
		}
		conn = t
	}
	self := p.id.Get()
	h := Hello{Role: r, flags: p.incarnations.own.flags(), ID: self.ID, Target: target, ClusterID: self.ClusterID,
		incarnation: self.Incarnation, addr: *p.Advertised.Load()}
	if _, err := conn.Write(h.Append(nil)); err != nil {
		return nil, HelloResponse{}, fmt.Errorf("send hello: %w", err)
	}
	w, err := readHelloResponse(conn)
	if errors.Is(err, errChallenged) {
		w, err = p.answerChallenge(conn, w)
	}
	if err != nil {
		return nil, w, dialError(err)
	}
	if t, ok := conn.(*tls.Conn); ok && !hasCertificateFor(t.ConnectionState(), w.ID) {
		return nil, w, fmt.Errorf("node %s presented the certificate of another node", w.ID)
	}
	if target != "" && w.ID != target {
		return nil, w, HelloResponse{status: helloOtherNode, ID: w.ID}.err()
	}
	if err := p.exchangeLevels(conn, r, w); err != nil {
		return nil, w, err
	}
	configureSocket(raw, r)
	return p.withChecksums(conn, r, w.ID), w, raw.SetDeadline(time.Time{})
}

// dialError translates a handshake failure into an error for the operator.
func dialError(err error) error {
	var header tls.RecordHeaderError
	switch {
	case errors.As(err, &header) && string(header.RecordHeader[:len(helloMagic)]) == helloMagic:
		return fmt.Errorf("%w: %w", ErrNoSecret, err)
	case errors.As(err, &header):
		return fmt.Errorf("%w: %w", errNotWarren, err)
	case strings.Contains(err.Error(), "remote error: tls"):
		return fmt.Errorf("%w, or the address is not a cluster port (%w)", ErrOtherSecret, err)
	}
	return err
}

// track registers c for Stop to close. If the port is stopped already, it closes c and returns false.
func (p *Port) track(c net.Conn) bool {
	p.mu.Lock()
	stopped := p.stopped
	if !stopped {
		p.conns[c] = struct{}{}
	}
	p.mu.Unlock()
	if stopped {
		c.Close()
	}
	return !stopped
}

func (p *Port) closeConn(c net.Conn) {
	p.mu.Lock()
	delete(p.conns, c)
	p.mu.Unlock()
	c.Close()
}

// Addr returns the listener's address.
func (p *Port) Addr() net.Addr { return p.listener.Addr() }

// Stop closes the port and every connection, and waits for the accepted ones.
func (p *Port) Stop() {
	p.Abort()
	p.work.Wait()
}

// Abort closes the port and every connection without waiting.
func (p *Port) Abort() {
	p.listener.Close()
	p.Packets.Close()
	p.mu.Lock()
	p.stopped = true
	conns := p.conns
	p.conns = map[net.Conn]struct{}{}
	p.mu.Unlock()
	for c := range conns {
		c.Close()
	}
}

// HandshakeRelayed performs the handshake with node id on a connection that another node relays.
func (p *Port) HandshakeRelayed(ctx context.Context, relayed net.Conn, id string, r Role) (net.Conn, error) {
	k, ok := relayed.(*trackedConn)
	if !ok {
		relayed.Close()
		return nil, fmt.Errorf("%s through a relay node: unexpected %T", r, relayed)
	}
	ctx, cancel := context.WithTimeout(ctx, relayedHandshakeTimeout)
	defer cancel()
	key := p.keyFor(id)
	conn, _, err := p.clientHandshake(ctx, k.Conn, key, id, r)
	if isSecretMismatch(err) { // this connection is unusable; the next one tries the next key
		usable := p.usableKeys()
		p.keys.setPeerKey(id, peerKey{key: usable[(slices.Index(usable, key)+1)%len(usable)]})
	}
	if err != nil {
		k.Close()
		return nil, fmt.Errorf("%s through a relay node: %w", r, err)
	}
	configureSocket(k.raw, r)
	p.Dialed.Add(1)
	return &trackedConn{Conn: conn, raw: k.raw, port: p, key: key}, nil
}

// DialRaw opens a connection for relaying role r, without a handshake.
func (p *Port) DialRaw(ctx context.Context, addr string, r Role) (net.Conn, error) {
	raw, err := p.dialTracked(ctx, addr)
	if err != nil {
		return nil, err
	}
	configureSocket(raw, r)
	return &trackedConn{Conn: raw, raw: raw, port: p}, nil
}

// usesChecksums reports whether a connection uses checksummed records. A relayed connection has them end to
// end.
func usesChecksums(conn net.Conn, r Role) bool {
	_, encrypted := conn.(*tls.Conn)
	return !encrypted && r != RoleRelay
}

// withChecksums wraps conn in checksummed records, if it uses them.
func (p *Port) withChecksums(conn net.Conn, r Role, peer string) net.Conn {
	if !usesChecksums(conn, r) {
		return conn
	}
	return wire.NewChecksumConn(conn, func(err error) {
		n := p.ChecksumErrors.Add(1)
		if _, ok := p.shouldLog(peer, errCorrupted); ok {
			p.log.Error("closing inter-node connection: received corrupted data", "peer", peer, "role", r.String(), "total", n, "err", err)
		}
	})
}
