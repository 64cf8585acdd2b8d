package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"

	"warren/cluster/identity"
	"warren/cluster/port"
	"warren/cluster/relay"
	"warren/cluster/rpc"
	"warren/internal/fields"
)

// initRelaying creates the dialer and the relay, and connects them to the other components.
func (c *Cluster) initRelaying() {
	c.dialer = relay.NewDialer(c.log)
	c.dialer.Direct, c.dialer.Peers = c.dialUsablePath, c.peersWithIntactPath
	c.dialer.Handshake = func(ctx context.Context, relayed net.Conn, id string, r port.Role) (net.Conn, error) {
		return c.port.HandshakeRelayed(ctx, relayed, id, r)
	}
	c.dialer.Spawn = func(f func(context.Context)) { c.work.Go(func() { f(c.ctx) }) }
	c.dialer.Redial = c.lanes.Disconnect
	c.relay = relay.NewRelay()
	c.relay.Addrs = c.addresses.Find
	c.relay.Reaches = func(id string) bool {
		return id != c.id && c.lanes.IsUp(id) && c.dialer.ReachesDirectly(id) && !c.paths.IsDropping(id)
	}
	c.lanes.OnLost = func(id string, silent bool) {
		c.dialer.OnLaneLost(id, silent)
		c.relay.OnLaneLost(id)
	}
}

// dial connects to a node by its id, directly or through a relay.
func (c *Cluster) dial(ctx context.Context, id string, r port.Role) (net.Conn, error) {
	return c.dialer.Dial(ctx, id, r)
}

// dialDirect connects to a node by its id, without a relay. If the node has several addresses, it uses the
// first that responds with that id. onConnected is called when any address has accepted a connection.
func (c *Cluster) dialDirect(ctx context.Context, id string, r port.Role, onConnected func()) (net.Conn, error) {
	if c.advertisedAddr.Load() == nil { // commands arrive while Start waits for the node's name
		return nil, errors.New("this node's cluster port is not open yet")
	}

	addrs := c.addresses.Find(id)
	if len(addrs) == 0 {
		return nil, fmt.Errorf("the address of node %s is not known", id)
	}
	if len(addrs) == 1 {
		conn, _, err := c.port.Dial(ctx, addrs[0], id, r, onConnected)
		return conn, err
	}
	type result struct {
		addr string
		conn net.Conn
		err  error
	}
	results := make(chan result, len(addrs))
	for _, addr := range addrs {
		go func() { // ends within HandshakeTimeout
			conn, _, err := c.port.Dial(ctx, addr, id, r, onConnected)
			results <- result{addr, conn, err}
		}()
	}
	var errs []error
	for n := len(addrs); n > 0; n-- {
		res := <-results
		if res.err != nil {
			errs = append(errs, res.err)
			continue
		}
		c.addresses.Confirm(id, res.addr)
		go func() { // close later successful connections
			for ; n > 1; n-- {
				if late := <-results; late.conn != nil {
					late.conn.Close()
				}
			}
		}()
		return res.conn, nil
	}
	return nil, errors.Join(errs...)
}

// requestAddresses asks a peer for the addresses of the other nodes. When several nodes restart at new
// addresses, each pair needs a third node that knows both.
func (c *Cluster) requestAddresses(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, smallCallTimeout)
	defer cancel()
	addresses, _ := addressesCall.Send(ctx, rpc.To(c, id), struct{}{})
	for _, a := range addresses {
		if identity.ValidID(a.id) && a.id != c.id && c.addresses.Hint(a.id, a.addr) {
			c.lanes.Redial(a.id)
		}
	}
}

type nodeAddress struct{ id, addr string }

func (a *nodeAddress) layout(c *fields.Codec) { c.Text(&a.id, &a.addr) }

func (c *Cluster) onAddresses(context.Context, string, struct{}) (all []nodeAddress, _ error) {
	for id, addrs := range c.addresses.All() {
		if c.isMember(id) {
			all = append(all, nodeAddress{id, addrs[0]})
		}
	}
	return all, nil
}
