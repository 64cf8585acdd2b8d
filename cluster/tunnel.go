package cluster

import (
	"context"
	"errors"
	"net"

	"warren/cluster/port"
)

// OnTunnel registers the function that serves the tunnels of command lines. It must close the connection, and may do
// so after it has returned. Call OnTunnel before Start.
func (c *Cluster) OnTunnel(serve func(net.Conn)) { c.onTunnel = serve }

// DialTunnel opens a tunnel to a member.
func (c *Cluster) DialTunnel(ctx context.Context, id string) (net.Conn, error) {
	if c.advertisedAddr.Load() == nil {
		return nil, errors.New("the local node has not opened its cluster port yet")
	}
	return c.dial(ctx, id, port.RoleTunnel)
}

// serveTunnel admits members, and peers that have the current secret. This grants nothing new: both can change the
// metadata, and so add an administrator.
func (c *Cluster) serveTunnel(conn net.Conn, h port.Hello, hasSecret bool) {
	if c.onTunnel == nil || !hasSecret && !c.isFromMember(h) {
		return
	}
	notifier := port.NotifyOnClose(conn)
	c.onTunnel(notifier)
	select { // the port closes the connection when this function returns
	case <-notifier.Closed:
	case <-c.ctx.Done():
	}
}

func (c *Cluster) isFromMember(h port.Hello) bool {
	sameCluster := h.ClusterID != "" && h.ClusterID == c.identity.Get().ClusterID
	return sameCluster && c.isMember(h.ID) && !c.addresses.IsForgotten(h.ID)
}
