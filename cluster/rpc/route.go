package rpc

import (
	"context"

	"warren/internal/remote"
)

// Caller sends encoded requests to nodes. *cluster.Cluster implements it.
type Caller interface {
	Call(ctx context.Context, id string, number uint8, request []byte) ([]byte, error)
}

// To returns the route to a node. It makes one attempt. An error of the handler is returned as a RemoteError.
func To(c Caller, id string) remote.Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		return c.Call(ctx, id, number, appendBody(nil))
	}
}
