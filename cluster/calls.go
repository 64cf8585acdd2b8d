package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"time"

	"warren/cluster/lane"
	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/cluster/wire"
)

// Call sends a request to a node and waits for the response. An error from the remote handler is returned
// with the same text.
func (c *Cluster) Call(ctx context.Context, id string, kind uint8, req []byte) ([]byte, error) {
	if id == c.id {
		return c.handlers.CallLocal(ctx, id, kind, req)
	}
	if len(req) > rpc.CallBytesMax {
		return nil, fmt.Errorf("%w: a call of %d bytes", wire.ErrTooLong, len(req))
	}
	return c.client.Call(ctx, id, port.RoleCall, rpc.Head{Type: rpc.TypeCall, Group: uint64(kind)}, req, nil)
}

// callOnce makes one call on a connection to the node id, and closes the connection.
func callOnce(ctx context.Context, conn net.Conn, id string, kind uint8, req []byte) ([]byte, error) {
	defer conn.Close()
	client := rpc.NewClient(func(context.Context, string, port.Role) (net.Conn, error) { return conn, nil })
	defer client.Close()
	return client.Call(ctx, id, port.RoleCall, rpc.Head{Type: rpc.TypeCall, Group: uint64(kind)}, req, nil)
}

// OnCall registers the handler for a kind of call, which must be at least rpc.KindNode. Call it before Start.
func (c *Cluster) OnCall(kind uint8, h rpc.Handler) {
	if kind < rpc.KindNode {
		panic(fmt.Sprintf("cluster: call kind %d is the cluster's own", kind))
	}
	c.handlers.On(kind, h)
}

// smallCallTimeout limits calls with a tiny request and response.
const smallCallTimeout = 2 * time.Second

// onPingInterval returns this node's ping interval in milliseconds. Only the last release asks for it.
func (c *Cluster) onPingInterval(context.Context, string, []byte) ([]byte, error) {
	return binary.AppendUvarint(nil, uint64(lane.PingInterval.Milliseconds())), nil
}
