package cluster

import (
	"context"
	"fmt"
	"net"
	"time"

	"warren/cluster/lane"
	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/internal/fields"
	"warren/internal/remote"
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

// onceOver returns the route of one call on a connection to the node id. The call closes the connection.
func onceOver(conn net.Conn, id string) remote.Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		defer conn.Close()
		client := rpc.NewClient(func(context.Context, string, port.Role) (net.Conn, error) { return conn, nil })
		defer client.Close()
		return client.Call(ctx, id, port.RoleCall, rpc.Head{Type: rpc.TypeCall, Group: uint64(number)}, appendBody(nil), nil)
	}
}

// OnCall registers the handler for a kind of call, which must be at least rpc.KindNode. Call it before Start.
func (c *Cluster) OnCall(kind uint8, h remote.Handler) {
	if kind < rpc.KindNode.Number() {
		panic(fmt.Sprintf("cluster: call kind %d is the cluster's own", kind))
	}
	c.handlers.OnCall(kind, h)
}

// smallCallTimeout limits calls with a tiny request and response.
const smallCallTimeout = 2 * time.Second

// The requests of this package. Those that form a cluster are in package member.
var (
	passesCall         = remote.New(rpc.KindPasses, fields.Raw, fields.Raw)
	allowCall          = remote.New(rpc.KindAllow, fields.Raw, fields.Nothing)
	addressesCall      = remote.New(rpc.KindAddresses, fields.Nothing, fields.Many((*nodeAddress).layout))
	echoCall           = remote.New(rpc.KindEcho, fields.Raw, fields.Raw)
	betterWithoutCall  = remote.New(rpc.KindBetterWithout, fields.Nothing, fields.Bool)
	forgottenCall      = remote.New(rpc.KindForgotten, fields.Raw, fields.Bool)
	replicatingCall    = remote.New(rpc.KindReplicating, (*replicatingQuery).layout, fields.Many(fields.Text[string]))
	openCall           = remote.New(rpc.KindOpen, fields.Uint[uint64], fields.Nothing)
	invalidateAcksCall = remote.New(rpc.KindInvalidateAcks, fields.Nothing, fields.Nothing)
	// Only the last release asks for the interval of the pings, in milliseconds.
	pingIntervalCall = remote.New(rpc.KindPingInterval, fields.Nothing, fields.Uint[int64])
)

func (c *Cluster) registerCalls() {
	h := c.handlers
	c.bootstrapper.Register(h)
	passesCall.Handle(h, c.onPasses)
	allowCall.Handle(h, c.onAllow)
	addressesCall.Handle(h, c.onAddresses)
	echoCall.Handle(h, func(_ context.Context, _ string, payload []byte) ([]byte, error) { return payload, nil })
	betterWithoutCall.Handle(h, c.onBetterWithout)
	replicaCall.Handle(h, c.onReplica)
	forgottenCall.Handle(h, c.onForgotten)
	replicatingCall.Handle(h, c.onReplicating)
	openCall.Handle(h, c.onOpen)
	invalidateAcksCall.Handle(h, c.groups.onInvalidateAcks)
	pingIntervalCall.Handle(h, func(context.Context, string, struct{}) (int64, error) { return lane.PingInterval.Milliseconds(), nil })
}
