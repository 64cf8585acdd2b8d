package managementtest

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Streams implements api.Streams with a fixed list of clients.
type Streams struct {
	api.Streams
	All []api.StreamClient
}

// Clients returns All.
func (s *Streams) Clients(context.Context, string, string) []api.StreamClient {
	return slices.Clone(s.All)
}

func (n *Node) LocalShares([]mq.QueueID) []api.StreamShare { return nil }

// DeclareStream initializes the cluster, and adds a stream to the vhost "/".
func (n *Node) DeclareStream(name string) {
	n.Bootstrap()
	n.Apply(meta.StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"a1"}})
	n.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: mq.FirstStreamGroup, Args: mq.Table{{Key: "x-queue-type", Value: "stream"}}})
}
