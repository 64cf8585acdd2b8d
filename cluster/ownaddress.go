package cluster

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"warren/cluster/member"
	"warren/internal/tick"
)

// addressCheckInterval is how often a node checks that its host still has the advertised address.
const addressCheckInterval = 2 * time.Second

// choseOwnAddress reports whether neither the advertised address nor that of the listener is configured.
func (c *Cluster) choseOwnAddress() bool {
	listener, err := netip.ParseAddrPort(c.port.Addr().String())
	return c.cfg.Advertise == "" && err == nil && listener.Addr().IsUnspecified()
}

// followOwnAddress announces each new address of this host, as after a new DHCP lease, until ctx is done.
func (c *Cluster) followOwnAddress(ctx context.Context, initial netip.AddrPort, discovery *member.Discovery) {
	for tick.Wait(ctx, addressCheckInterval) {
		peers := slices.Sorted(maps.Values(c.identity.Get().Members))
		ip, found := member.FindAddr(ctx, initial.Addr(), append(peers, c.cfg.Join...))
		addr := netip.AddrPortFrom(ip, initial.Port())
		if !found || addr.String() == c.Advertised() {
			continue
		}
		c.log.Warn("this node's IP address has changed; announcing the new one", "from", c.Advertised(), "to", addr.String())
		if err := c.gossip.Move(addr); err != nil {
			c.log.Warn("failed to announce the new address", "err", err)
			continue
		}
		c.port.Advertised.Store(new(addr.String()))
		c.advertisedAddr.Store(new(addr.String()))
		discovery.Restart() // it dials every member, which learns the address from the hello
	}
}
