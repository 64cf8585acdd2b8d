// Package peers has the kinds of the requests between the node packages of a cluster, each of which has a remote.Call
// beside its handler. It also asks all nodes at once, and reads lists in pages.
package peers

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"warren/cluster/rpc"
	"warren/internal/remote"
)

// The kinds of requests. Add new ones at the end.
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

// Transport carries requests between nodes. *cluster.Cluster implements it.
type Transport interface {
	rpc.Caller
	remote.Server
	Peers() []string
}

// Network is a Transport with a logger for peers that do not respond.
type Network struct {
	Transport
	Log *slog.Logger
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
