// Package peers sends typed requests to the other nodes of a cluster and serves their requests. It defines
// the request numbers and provides concurrent fan-out and paging. It does not interpret requests. Numbers and
// encodings never change, because a cluster can mix old and new builds.
package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"warren/cluster/rpc"
)

// Request numbers. Add new ones at the end.
const (
	Applied         = rpc.KindNode + iota // the applied index of a group
	Connections                           // a page of client connections
	CloseConnection                       // close one client connection
	Channels                              // a page of channels
	Consumers                             // a page of consumers
	NodeInfo                              // the node's api.NodeInfo
	Trends                                // the sampled statistics of some objects
	Ranking                               // one statistic of all queues that the node leads
	Moves                                 // a page of message moves
	CancelMove                            // cancel one message move
	Refusals                              // a page of the node's latest refusals
	Expelled                              // whether the caller was removed from the cluster
	Outside                               // whether the caller was removed from a group
	Recovering                            // whether the node has a recovery plan
	Tail                                  // a read of a live tail
	Flows                                 // the publishers and consumers of a vhost
	Links                                 // a page of the links that the node runs
	LinkOffer                             // whether the node can take links
	StreamShares                          // the node's replicas and readers of some streams
	StreamClients                         // a page of the publishers and readers of streams
	StreamTracking                        // a page of a stream's stored offsets and publishing IDs
	StreamAddresses                       // the addresses that the node advertises to stream clients
	_                                     // release 994c2204 asks for copies of the samples with these two, and does without
	_
	Command         // a command from a tool that has the cluster secret
	Sessions        // a page of the sessions of an AMQP 1.0 connection
	Fitness         // the node's fitness to lead, and the delays of its peers
	Holders         // the consumers that a diagnosis may name
	Subscriptions   // a page of the topic filters of connected MQTT clients
	SiteMember      // the node's addresses and readiness, for a primary or a standby
	Started         // whether the node has caught up since its start
	Events          // events for the timeline
	Activity        // the caller has had activity, so findings may have changed
	DroppedMessages // a search of the records of dropped messages
	Forecast        // the messages that other limits would remove from the queues that the node leads
	Space           // the largest queues and vhosts on the node, and its free space
	Clock           // the node's clocks
	DiskProbe       // whether the node's disk completes a write
)

// ErrMalformed is the error for a request or a response that cannot be decoded.
var ErrMalformed = errors.New("malformed request or response")

// Transport carries requests between nodes. *cluster.Cluster implements it.
type Transport interface {
	Peers() []string
	Call(ctx context.Context, peer string, kind uint8, request []byte) ([]byte, error)
	OnCall(kind uint8, h rpc.Handler)
}

// Network is a Transport with a logger for peers that do not respond.
type Network struct {
	Transport
	Log *slog.Logger
}

// Call is a request number with its request and response types. Both are encoded as JSON, except that a
// []byte is sent unchanged.
type Call[Request, Response any] uint8

// Send sends a request to one peer, and waits for the response.
func (c Call[Request, Response]) Send(ctx context.Context, t Transport, peer string, request Request) (response Response, err error) {
	b, err := encode(request)
	if err != nil {
		return response, err
	}
	if b, err = t.Call(ctx, peer, uint8(c), b); err != nil {
		return response, err
	}
	if err := decode(b, &response); err != nil {
		return response, fmt.Errorf("response of node %s: %w", peer, err)
	}
	return response, nil
}

// Handle registers this node's handler. It must be called before the cluster starts.
func (c Call[Request, Response]) Handle(t Transport, handler func(ctx context.Context, from string, request Request) (Response, error)) {
	t.OnCall(uint8(c), func(ctx context.Context, from string, b []byte) ([]byte, error) {
		var request Request
		if err := decode(b, &request); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		response, err := handler(ctx, from, request)
		if err != nil {
			return nil, err
		}
		return encode(response)
	})
}

func encode(v any) ([]byte, error) {
	if raw, ok := v.([]byte); ok {
		return raw, nil
	}
	return json.Marshal(v)
}

func decode(b []byte, to any) error {
	if raw, ok := to.(*[]byte); ok {
		*raw = b
		return nil
	}
	return json.Unmarshal(b, to)
}

// errDisconnected is the result of a call to a peer that was disconnected before it responded.
var errDisconnected = errors.New("the node is unreachable")

// connectionCheckInterval is how often CallAll checks that the peers it waits for are still connected.
const connectionCheckInterval = 50 * time.Millisecond

// CallAll runs call for all reachable peers concurrently. It passes each result to merge as it arrives, one at a
// time, and returns after the last.
//
// A frozen peer is disconnected long before a call to it times out. CallAll then passes an error to merge, and
// leaves the call running until its context ends. call must therefore not change anything that the caller uses.
func CallAll[T any](t Transport, call func(peer string) (T, error), merge func(peer string, result T, err error)) {
	type response struct {
		peer   string
		result T
		err    error
	}
	pending := slices.Clone(t.Peers())
	responses := make(chan response, len(pending))
	for _, peer := range pending {
		go func() {
			result, err := call(peer)
			responses <- response{peer, result, err}
		}()
	}
	finish := func(r response) {
		if i := slices.Index(pending, r.peer); i >= 0 {
			pending = slices.Delete(pending, i, i+1)
			merge(r.peer, r.result, r.err)
		}
	}
	check := time.NewTicker(connectionCheckInterval)
	defer check.Stop()
	for len(pending) > 0 {
		select {
		case r := <-responses:
			finish(r)
		case <-check.C:
			connected := t.Peers()
			for _, peer := range slices.Clone(pending) {
				if !slices.Contains(connected, peer) {
					finish(response{peer: peer, err: errDisconnected})
				}
			}
		}
	}
}
