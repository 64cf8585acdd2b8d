// Package dial opens the connections of links, within the operator's rules.
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"

	"warren/amqp/client"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/internal/descriptors"
	"warren/mq"
)

// timeoutDefault limits one connection attempt, from resolving the host to opening the vhost.
const timeoutDefault = 10 * time.Second

// Dialer connects links to their source and destination brokers.
type Dialer struct {
	Rules func() Rules
	// Serve runs the server's side of a connection to this node, and returns when it has ended.
	Serve func(net.Conn)
	// TLS and AMQP10TLS hold the node's TLS settings for links, for each version of AMQP.
	TLS, AMQP10TLS TLS
	// Memory is the memory budget that the messages of all links share.
	Memory client.Memory
	// Network replaces the operating system's network, if it is set.
	Network interface {
		Dial(ctx context.Context, address string) (net.Conn, error)
	}

	serial atomic.Uint64 // the last client.Config.Serial; a link uses one Dialer throughout an epoch
}

// Identity identifies the link that connects.
type Identity struct {
	User string // see bridge.Link.User
	Name string // the connection name that the broker displays
	// Cluster is added to the name of a remote connection, because links of several clusters may have one name.
	Cluster string
	// TrustsDeaths is bridge.Link.TrustsDeaths.
	TrustsDeaths func(mq.Content) bool
	// KeepsEncoding is bridge.Link.KeepsEncoding.
	KeepsEncoding bool
	// ContainerID is for an AMQP 1.0 connection whose URI has no container_id.
	ContainerID string
}

// Check refuses a URI that a link of user may not use; see Identity.User. It neither resolves names nor touches
// files, so Dial may still fail.
func (d *Dialer) Check(u uri.URI, user string) error {
	if u.IsLocal() {
		return checkLocalUser(u, user)
	}
	rules := d.Rules()
	if err := rules.checkHost(u); err != nil || !u.IsSecure() {
		return err
	}
	_, _, err := d.tlsFor(u).optionsFor(u, rules.FilesDir, user)
	return err
}

func (d *Dialer) tlsFor(u uri.URI) TLS {
	if u.IsAMQP10() {
		return d.AMQP10TLS
	}
	return d.TLS
}

// Dial tries the URIs in random order, and returns the first connection with its URI.
// The connection closes when ctx ends.
func (d *Dialer) Dial(ctx context.Context, uris []uri.URI, id Identity) (*client.Conn, uri.URI, error) {
	c, u, err := dialAny(ctx, d, uris, id, client.Open)
	if errors.Is(err, client.ErrOldWarren) {
		err = fmt.Errorf("%w; on that cluster, %s", err, meta.UpgradeAdvice)
	}
	return c, u, err
}

// DialAMQP10 is Dial for the results of URI.ForAMQP10.
func (d *Dialer) DialAMQP10(ctx context.Context, uris []uri.URI, id Identity) (*client.Session, uri.URI, error) {
	return dialAny(ctx, d, uris, id, client.OpenSession)
}

// Connection is a connection of either protocol.
type Connection interface {
	AfterEnd(func())
	Close()
}

func dialAny[C Connection](ctx context.Context, d *Dialer, uris []uri.URI, id Identity,
	open func(context.Context, net.Conn, client.Config) (C, error)) (c C, _ uri.URI, err error) {
	err = errors.New("the link has no URI")
	for _, i := range rand.Perm(len(uris)) {
		err = d.dial(ctx, uris[i], id, func(ctx context.Context, nc net.Conn, config client.Config) (err error) {
			c, err = open(ctx, nc, config)
			return err
		})
		if err == nil {
			closeOnCancel(ctx, c)
			return c, uris[i], nil
		}
		err = fmt.Errorf("connecting to %s: %w", uris[i], err)
	}
	return c, uri.URI{}, err
}

func closeOnCancel(ctx context.Context, c Connection) {
	stop := context.AfterFunc(ctx, c.Close)
	c.AfterEnd(func() { stop() })
}

// dial connects to u, and passes the socket to handshake.
func (d *Dialer) dial(ctx context.Context, u uri.URI, id Identity, handshake func(context.Context, net.Conn, client.Config) error) error {
	rules := d.Rules()
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(u.Options().ConnectTimeout, timeoutDefault))
	defer cancel()
	if err := cmp.Or(context.Cause(ctx), d.Check(u, id.User)); err != nil {
		return err
	}
	config, err := d.clientConfig(u, rules, id)
	if err != nil {
		return err
	}
	if u.IsLocal() {
		return handshake(ctx, d.dialLocal(u, id), config)
	}
	tlsConfig, withheldKey, err := d.tlsFor(u).configFor(u, rules.FilesDir, id.User)
	if err != nil {
		return err
	}
	nc, err := d.dialRemote(ctx, u, rules, id, tlsConfig)
	if err == nil {
		err = handshake(ctx, nc, config)
	}
	if err != nil && withheldKey {
		return fmt.Errorf("%w (the link has no client certificate: the configured one is for administrators' links, unless it is in links.files_dir)", err)
	}
	return err
}

// dialRemote connects to another broker. tlsConfig is nil for a connection without TLS.
func (d *Dialer) dialRemote(ctx context.Context, u uri.URI, rules Rules, id Identity, tlsConfig *tls.Config) (net.Conn, error) {
	limits, err := rules.hostLimitsFor(u)
	if err != nil {
		return nil, err
	}
	nc, err := d.connect(ctx, u.Address(), func(ip netip.Addr) error {
		// Connections from the node's own machine are trusted by loopback_users and by many firewalls.
		if id.User != "" && len(limits) == 0 && (ip.IsLoopback() || ip.IsUnspecified() || ip.IsLinkLocalUnicast()) {
			return errors.New("only an administrator's link may reach a loopback or link-local address, unless links.allowed_hosts lists it; for this cluster, use a URI without a host")
		}
		return limits.check(u.Address(), ip)
	})
	if err != nil {
		return nil, err
	}
	return secure(ctx, nc, tlsConfig)
}

// secure completes the TLS handshake, unless tlsConfig is nil. It closes nc if that fails.
func secure(ctx context.Context, nc net.Conn, tlsConfig *tls.Config) (net.Conn, error) {
	if tlsConfig == nil {
		return nc, nil
	}
	tlsConn := tls.Client(nc, tlsConfig)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return tlsConn, nil
}

// DialEndpoint connects to the host of a remote URI as an administrator's link would, and completes any TLS handshake.
// proxy is nil for a direct connection.
func (d *Dialer) DialEndpoint(ctx context.Context, u uri.URI, proxy *url.URL) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(u.Options().ConnectTimeout, timeoutDefault))
	defer cancel()
	rules := d.Rules()
	if err := rules.checkHost(u); err != nil {
		return nil, err
	}
	tlsConfig, _, err := d.TLS.configFor(u, rules.FilesDir, "")
	if err != nil {
		return nil, err
	}
	if proxy == nil {
		return d.dialRemote(ctx, u, rules, Identity{}, tlsConfig)
	}
	nc, err := d.dialThrough(ctx, proxy, u, rules)
	if err != nil {
		return nil, err
	}
	return secure(ctx, nc, tlsConfig)
}

// DialContext opens a TCP connection for an http.Transport, if Rules.AllowedHosts permits the address.
func (d *Dialer) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeoutDefault) // net/http continues a dial after its request has ended
	defer cancel()
	limits := d.Rules().allowedHostLimits()
	if err := limits.check(address, netip.Addr{}); err != nil {
		return nil, err
	}
	return d.connect(ctx, address, func(ip netip.Addr) error { return limits.check(address, ip) })
}

// connect dials address, and calls allow with each IP address just before it connects to it. A name therefore
// cannot resolve to one address for the check and to another for the connection.
func (d *Dialer) connect(ctx context.Context, address string, allow func(netip.Addr) error) (net.Conn, error) {
	if d.Network != nil {
		return d.Network.Dial(ctx, address) // Network has no resolver, and the caller has checked the address
	}
	dialer := net.Dialer{Control: func(_, resolved string, raw syscall.RawConn) error {
		refused := false
		if err := raw.Control(func(fd uintptr) { refused = descriptors.Current().RefusesLink(fd) }); err != nil || refused {
			return cmp.Or(err, descriptors.ErrReserved)
		}
		to, err := netip.ParseAddrPort(resolved)
		if err != nil {
			return err
		}
		return allow(to.Addr().Unmap().WithZone(""))
	}}
	return dialer.DialContext(ctx, "tcp", address)
}
