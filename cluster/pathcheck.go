package cluster

import (
	"context"
	"net"
	"slices"

	"warren/cluster/mtu"
	"warren/cluster/port"
)

// initPathChecks creates the checker that runs whenever a lane connects or ends, or a handshake stalls. A lane sends
// full packets every few seconds, so it ends soon after its path begins to drop them.
func (c *Cluster) initPathChecks() {
	c.paths = &mtu.Checker{
		Connect:      c.connectForEcho,
		Disconnect:   c.closePath,
		OtherMembers: c.otherConnectedMembers,
		AskPeer:      c.askIfBetterWithout,
		Addrs:        c.addresses.Find,
		Log:          c.log,
	}
	c.lanes.DropsLargePackets = c.paths.IsDropping
}

// checkStalledPath checks the path to an address at which a handshake has stalled. The node there may still be unknown,
// so a handshake of small packets identifies it. That one authenticates both ends like any other.
func (c *Cluster) checkStalledPath(addr string) {
	if _, running := c.stalledAddrs.LoadOrStore(addr, true); running {
		return
	}
	defer c.stalledAddrs.Delete(addr)

	conn, peer, err := c.port.Dial(port.WithSmallHandshake(c.ctx), addr, "", port.RoleCall, func() {})
	if err != nil {
		return
	}
	conn.Close()

	c.addresses.Hint(peer.ID, addr)
	c.paths.Watch(c.ctx, peer.ID)
}

func (c *Cluster) connectForEcho(ctx context.Context, id string, route mtu.Route) (mtu.Echo, error) {
	conn, err := c.dialForProbe(ctx, id, route)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, payload []byte) bool {
		_, err := echoCall.Send(ctx, onceOver(conn, id), payload)
		return err == nil
	}, nil
}

func (c *Cluster) dialForProbe(ctx context.Context, id string, route mtu.Route) (net.Conn, error) {
	ctx = port.WithSmallHandshake(ctx)
	switch route {
	case mtu.Relayed:
		return c.dialer.DialRelayed(ctx, id, port.RoleCall)
	case mtu.SmallSegments:
		ctx = port.WithSmallSegments(ctx)
	}
	return c.dialDirect(ctx, id, port.RoleCall, func() {})
}

// otherConnectedMembers implements mtu.Checker.OtherMembers.
func (c *Cluster) otherConnectedMembers(except string) (ids []string) {
	for id := range c.identity.Get().Members {
		if id == except {
			continue
		}
		if !c.lanes.IsUp(id) {
			return nil
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// askIfBetterWithout implements mtu.Checker.AskPeer. It opens a connection of its own, because the others may have
// stalled.
func (c *Cluster) askIfBetterWithout(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, port.HandshakeTimeout)
	defer cancel()
	conn, err := c.dialForProbe(ctx, id, mtu.Direct)
	if err != nil {
		return false
	}
	isBetter, _ := betterWithoutCall.Send(ctx, onceOver(conn, id), struct{}{})
	return isBetter
}

func (c *Cluster) onBetterWithout(ctx context.Context, from string, _ struct{}) (bool, error) {
	return c.paths.IsBetterWithout(ctx, from), nil
}

func (c *Cluster) closePath(id string) {
	c.lanes.Disconnect(id)
	c.lanes.OnLost(id, true) // the lane may be down at this moment
}

// dialUsablePath is dialDirect, unless the path has been given up.
func (c *Cluster) dialUsablePath(ctx context.Context, id string, r port.Role, onConnected func()) (net.Conn, error) {
	if c.paths.IsGivenUp(id) {
		return nil, port.ErrDropsLargePackets
	}
	conn, err := c.dialDirect(ctx, id, r, onConnected)
	if err == nil && c.paths.IsGivenUp(id) { // closePath has missed it
		conn.Close()
		return nil, port.ErrDropsLargePackets
	}
	return conn, err
}

// peersWithIntactPath returns the connected peers whose direct path is not known to drop large packets.
func (c *Cluster) peersWithIntactPath() []string {
	return slices.DeleteFunc(c.lanes.Connected(), c.paths.IsDropping)
}

// PathsDroppingLargePackets returns the peers whose direct path drops large packets.
func (c *Cluster) PathsDroppingLargePackets() []string { return c.paths.Dropping() }
