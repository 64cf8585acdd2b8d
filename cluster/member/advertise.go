package member

import (
	"context"
	"net"
	"net/netip"
	"slices"
)

// Advertised returns the address at which other nodes reach this one. In order of preference, it is the
// configured address, with the listener's port if it has none; the listener's address, unless that is a
// wildcard; the local address that routes to the first remote host of the join list; or the first
// non-loopback address.
func Advertised(ctx context.Context, configured string, listener net.Addr, join []string) (advertised string, ip netip.AddrPort, err error) {
	listenAddr, err := netip.ParseAddrPort(listener.String())
	if err != nil {
		return "", netip.AddrPort{}, err
	}
	if configured != "" {
		if _, _, err := net.SplitHostPort(configured); err != nil {
			configured = net.JoinHostPort(configured, portOf(listener.String()))
		}
		addrs, err := resolve(ctx, configured)
		if err == nil {
			ip, err = netip.ParseAddrPort(addrs[0])
		}
		if listenAddr.Addr().IsUnspecified() && isImplicitLoopback(configured, ip.Addr()) {
			ip = netip.AddrPortFrom(outboundAddr(ctx, join, localAddrFor), ip.Port())
		}
		return configured, ip, err
	}
	if !listenAddr.Addr().IsUnspecified() {
		return listenAddr.String(), listenAddr, nil
	}
	ip = netip.AddrPortFrom(outboundAddr(ctx, join, localAddrFor), listenAddr.Port())
	return ip.String(), ip, nil
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// isImplicitLoopback reports whether a name other than localhost resolves to a loopback address. Debian and
// others map the host's own name that way, while other hosts resolve it differently.
func isImplicitLoopback(name string, addr netip.Addr) bool {
	host, _, _ := net.SplitHostPort(name)
	_, parseErr := netip.ParseAddr(host)
	return addr.IsLoopback() && parseErr != nil && host != "localhost"
}

// outboundAddr returns this host's address for other nodes. route returns the local address for a
// destination.
func outboundAddr(ctx context.Context, join []string, route func(context.Context, string) (netip.Addr, error)) netip.Addr {
	for _, name := range join {
		if local, err := route(ctx, name); err == nil && !isImplicitLoopback(name, local) {
			return local
		}
	}
	for _, addr := range interfaceAddrs() {
		if addr.IsGlobalUnicast() {
			return addr
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// interfaceAddrs returns this host's addresses, or nil if they cannot be read.
func interfaceAddrs() (addrs []netip.Addr) {
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			addrs = append(addrs, p.Addr().Unmap())
		}
	}
	return addrs
}

// FindAddr returns the address that a running node should advertise. That is the one with which it started for as
// long as its host has it, and otherwise the one from which the host reaches its peers, each of the form host:port.
// It returns false if there is no route to any of them.
func FindAddr(ctx context.Context, initial netip.Addr, peers []string) (netip.Addr, bool) {
	return findAddr(ctx, initial, interfaceAddrs(), peers, localAddrFor)
}

func findAddr(ctx context.Context, initial netip.Addr, own []netip.Addr, peers []string, route func(context.Context, string) (netip.Addr, error)) (netip.Addr, bool) {
	if initial.IsLoopback() || slices.Contains(own, initial) {
		return initial, true
	}
	for _, peer := range peers {
		if local, err := route(ctx, peer); err == nil && !local.IsLoopback() {
			return local, true
		}
	}
	return netip.Addr{}, false
}

// localAddrFor returns the local address that routes to name.
func localAddrFor(ctx context.Context, name string) (netip.Addr, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "udp", name) // sends nothing; only looks up the route
	if err != nil {
		return netip.Addr{}, err
	}
	defer c.Close()
	local, err := netip.ParseAddrPort(c.LocalAddr().String())
	return local.Addr().Unmap(), err
}

// resolve returns every ip:port that host:port resolves to.
func resolve(ctx context.Context, name string) ([]string, error) {
	host, port, err := net.SplitHostPort(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	addrs := make([]string, 0, len(ips))
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return addrs, nil
}
