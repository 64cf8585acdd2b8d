package cluster

import (
	"context"
	"errors"
	"net"

	"warren/cluster/mtu"
	"warren/cluster/port"
	"warren/cluster/rpc"
)

var errDropsLargePackets = errors.New("the network path drops large packets")

// initPathChecks creates the checker that runs whenever a lane connects or ends. A lane sends full packets every few
// seconds, so it ends soon after its path begins to drop them.
func (c *Cluster) initPathChecks() {
	c.paths = &mtu.Checker{Connect: c.connectForEcho, Disconnect: c.closePath, Log: c.log}
	c.handlers.On(rpc.KindEcho, func(_ context.Context, _ string, payload []byte) ([]byte, error) { return payload, nil })
}

func (c *Cluster) connectForEcho(ctx context.Context, id string) (mtu.Echo, error) {
	conn, err := c.dialDirect(port.WithSmallHandshake(ctx), id, port.RoleCall, func() {})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, payload []byte) {
		_, _ = callOnce(ctx, conn, id, rpc.KindEcho, payload) // an older build's refusal also shows that the payload arrived
	}, nil
}

func (c *Cluster) closePath(id string) {
	c.lanes.Disconnect(id)
	c.lanes.OnLost(id, true) // the lane may be down at this moment
}

// dialIntactPath is dialDirect, unless the path drops large packets.
func (c *Cluster) dialIntactPath(ctx context.Context, id string, r port.Role, onConnected func()) (net.Conn, error) {
	if c.paths.IsDropping(id) {
		return nil, errDropsLargePackets
	}
	conn, err := c.dialDirect(ctx, id, r, onConnected)
	if err == nil && c.paths.IsDropping(id) { // closePath has missed it
		conn.Close()
		return nil, errDropsLargePackets
	}
	return conn, err
}

// PathsDroppingLargePackets returns the peers whose direct path is not used, because it drops large packets.
func (c *Cluster) PathsDroppingLargePackets() []string { return c.paths.Dropping() }
