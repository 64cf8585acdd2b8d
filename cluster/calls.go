package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"warren/cluster/await"
	"warren/cluster/lane"
	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/cluster/wire"
)

// Call asks another node, and waits for its answer. An error that the other
// node's handler returned comes back with the same text.
func (c *Cluster) Call(ctx context.Context, id string, kind uint8, req []byte) ([]byte, error) {
	if id == c.id {
		return c.handlers.Answer(ctx, id, kind, req)
	}
	if len(req) > rpc.CallBytesMax {
		return nil, fmt.Errorf("%w: a call of %d bytes", wire.ErrTooLong, len(req))
	}
	return c.client.Call(ctx, id, port.RoleCall, rpc.Head{Type: rpc.TypeCall, Group: uint64(kind)}, req, nil)
}

// OnCall sets who answers calls of a kind, from KindNode on. Before Start.
func (c *Cluster) OnCall(kind uint8, h rpc.Handler) {
	if kind < rpc.KindNode {
		panic(fmt.Sprintf("cluster: call kind %d is the cluster's own", kind))
	}
	c.handlers.On(kind, h)
}

const (
	// smallCallTimeout is how long a call may take that says or asks next to nothing.
	smallCallTimeout = 2 * time.Second
	// pingIntervalMin and pingIntervalMax bound what a peer may say of its pings.
	pingIntervalMin = 50 * time.Millisecond
	pingIntervalMax = time.Second
	// pingIntervalTries is how often it is asked, a pingIntervalMax apart.
	pingIntervalTries = 5
)

// requestPingInterval asks a peer how often it gives a sign of life on its lane. Builds that
// do not know the question do it each second.
func (c *Cluster) requestPingInterval(ctx context.Context, id string) {
	for range pingIntervalTries {
		call, cancel := context.WithTimeout(ctx, smallCallTimeout)
		b, err := c.Call(call, id, rpc.KindPace, nil)
		cancel()
		var remote *rpc.RemoteError
		if errors.As(err, &remote) {
			c.lanes.SetPace(id, lane.SilenceUnsaid/lane.PingsMissed)
			return
		}
		if err == nil {
			d := wire.Decode(b)
			every := time.Duration(d.Uint()) * time.Millisecond
			if d.Err() == nil {
				c.lanes.SetPace(id, min(max(every, pingIntervalMin), pingIntervalMax))
			}
			return
		}
		if !await.For(ctx, pingIntervalMax) {
			return
		}
	}
}

// onPingInterval answers in milliseconds.
func (c *Cluster) onPingInterval(context.Context, string, []byte) ([]byte, error) {
	return binary.AppendUvarint(nil, uint64(lane.PingEvery.Milliseconds())), nil
}
