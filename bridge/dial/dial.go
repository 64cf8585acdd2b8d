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
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"warren/amqp/client"
	"warren/bridge/uri"
	"warren/internal/descriptors"
	"warren/internal/textfile"
)

const (
	// timeoutDefault limits one connection attempt, from resolving the host to opening the vhost.
	timeoutDefault   = 10 * time.Second
	passwordBytesMax = 64 << 10
)

// Dialer connects links to their source and destination brokers.
type Dialer struct {
	Rules func() Rules
	// Serve runs the server's side of a connection to this node, and returns when it has ended.
	Serve func(net.Conn)
	// TLS builds a configuration from the TLS options of a URI. The file paths have already been checked.
	TLS func(uri.TLS) (*tls.Config, error)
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
}

// Dial tries the URIs in random order, and returns the first connection with its URI.
// The connection closes when ctx ends.
func (d *Dialer) Dial(ctx context.Context, uris []uri.URI, id Identity) (*client.Conn, uri.URI, error) {
	err := errors.New("the link has no URI")
	for _, i := range rand.Perm(len(uris)) {
		var c *client.Conn
		if c, err = d.dial(ctx, uris[i], id); err == nil {
			go closeOnCancel(ctx, c)
			return c, uris[i], nil
		}
		err = fmt.Errorf("connecting to %s: %w", uris[i], err)
	}
	return nil, uri.URI{}, err
}

func closeOnCancel(ctx context.Context, c *client.Conn) {
	select {
	case <-ctx.Done():
		c.Close()
	case <-c.Done():
	}
}

func (d *Dialer) dial(ctx context.Context, u uri.URI, id Identity) (*client.Conn, error) {
	o, rules := u.Options(), d.Rules()
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(o.ConnectTimeout, timeoutDefault))
	defer cancel()
	if err := cmp.Or(context.Cause(ctx), rules.Check(u)); err != nil {
		return nil, err
	}
	config := client.Config{
		VHost: u.VHost(), User: cmp.Or(o.User, "guest"), Password: cmp.Or(o.Password, "guest"), Name: id.Name,
		Mechanisms: o.Mechanisms, Heartbeat: o.Heartbeat, FrameMax: o.FrameMax, ChannelMax: o.ChannelMax, Serial: d.serial.Add(1),
		Memory: d.Memory,
	}
	if u.IsLocal() {
		config.Heartbeat = -1 // the connection cannot fail silently
		return client.Open(ctx, d.dialLocal(u, id), config)
	}
	if id.Cluster != "" {
		config.Name += fmt.Sprintf(" of cluster '%s'", id.Cluster)
	}
	if c, hasCredentials := rules.Credentials[o.Credentials]; hasCredentials {
		password, err := textfile.Read(c.PasswordFile, passwordBytesMax)
		if err != nil {
			return nil, fmt.Errorf("reading the password of the credentials %q: %w", o.Credentials, err)
		}
		config.User, config.Password = c.User, strings.TrimRight(string(password), "\r\n")
	}
	nc, err := d.dialRemote(ctx, u, rules, id)
	if err != nil {
		return nil, err
	}
	return client.Open(ctx, nc, config)
}

func (d *Dialer) dialRemote(ctx context.Context, u uri.URI, rules Rules, id Identity) (net.Conn, error) {
	limits, err := rules.hostLimitsFor(u)
	if err != nil {
		return nil, err
	}
	var config *tls.Config
	if u.IsSecure() {
		if config, err = d.tlsConfig(u, rules); err != nil {
			return nil, err
		}
	}
	nc, err := d.connect(ctx, u.Address(), func(ip netip.Addr) error {
		// Connections from the node's own machine are trusted by loopback_users and by many firewalls.
		if id.User != "" && len(limits) == 0 && (ip.IsLoopback() || ip.IsUnspecified() || ip.IsLinkLocalUnicast()) {
			return errors.New("only an administrator's link may reach a loopback or link-local address, unless links.allowed_hosts lists it; for this cluster, use a URI without a host")
		}
		return limits.check(u.Address(), ip)
	})
	if err != nil || config == nil {
		return nc, err
	}
	tlsConn := tls.Client(nc, config)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return tlsConn, nil
}

func (d *Dialer) tlsConfig(u uri.URI, rules Rules) (*tls.Config, error) {
	o, err := rules.resolveFiles(u.Options().TLS)
	if err != nil {
		return nil, err
	}
	if !o.NoServerName {
		o.ServerName = cmp.Or(o.ServerName, u.Host())
	}
	return d.TLS(o)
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
