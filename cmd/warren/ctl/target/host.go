package target

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"warren/management/api"
	"warren/management/client"
)

// host is the machine in a node's name.
type host struct {
	name  string
	isOwn bool         // the name is this machine's, so it was not looked up
	addrs []netip.Addr // none if the name is unknown
}

func lookUp(ctx context.Context, name string) host {
	if name == "" || api.IsOwnHostName(name) {
		return host{name: name, isOwn: true}
	}
	return host{name: name, addrs: addressesOf(ctx, name)}
}

func addressesOf(ctx context.Context, name string) []netip.Addr {
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name) // an unknown name matches nothing
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs
}

func (h host) hasAny(addrs []netip.Addr) bool {
	return slices.ContainsFunc(addrs, func(a netip.Addr) bool { return slices.Contains(h.addrs, a) })
}

// members returns the members whose cluster address is on h, unless h is this machine's own name.
func (h host) members(ctx context.Context, all []api.Member) (found []api.Member) {
	if h.isOwn {
		return nil
	}
	for _, m := range all {
		name, _, _ := net.SplitHostPort(m.Address) // an empty host matches nothing
		if strings.EqualFold(name, h.name) || len(h.addrs) > 0 && h.hasAny(addressesOf(ctx, name)) {
			found = append(found, m)
		}
	}
	return found
}

// isMachineOf reports whether h is the machine of the local nodes. A node that is bound to a loopback address of its
// own, such as 127.0.0.2, has only that address: the others may belong to other brokers.
func (h host) isMachineOf(ctx context.Context, local []client.Node) bool {
	if h.isOwn || len(h.addrs) == 0 {
		return h.isOwn
	}
	interfaces := interfaceAddresses()
	if len(local) == 1 {
		bound := httpAddress(local[0]).Addr()
		if bound.IsLoopback() && !slices.Contains(interfaces, bound) {
			return slices.Contains(h.addrs, bound)
		}
	}
	own, _ := os.Hostname()                                        // an empty name has no address
	return h.hasAny(interfaces) || h.hasAny(addressesOf(ctx, own)) // Debian maps the host name to 127.0.1.1
}

func interfaceAddresses() (addrs []netip.Addr) {
	interfaces, _ := net.InterfaceAddrs() // on error, only names count
	for _, i := range interfaces {
		prefix, err := netip.ParsePrefix(i.String())
		if err == nil {
			addrs = append(addrs, prefix.Addr().Unmap())
		}
	}
	return addrs
}

// httpAddress returns the address in a local node's control file, or the zero value.
func httpAddress(node client.Node) netip.AddrPort {
	u, err := url.Parse(node.URL)
	if err != nil {
		return netip.AddrPort{}
	}
	address, _ := netip.ParseAddrPort(u.Host)
	return address
}
