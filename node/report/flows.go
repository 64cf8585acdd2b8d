package report

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"warren/cluster/rpc"
	"warren/frontend"
	"warren/internal/remote"
	"warren/management/api"
	"warren/management/flowmap"
	"warren/node/peers"
)

// flowsTimeout is how long List waits for other nodes.
const flowsTimeout = 2 * time.Second

// flowsPage is the response to peers.Flows. There is only one page, because a flow map is bounded.
type flowsPage[T any] struct {
	Clients []T  `json:"clients"`
	More    bool `json:"more,omitempty"`
}

// Flows lists the publishers and consumers of a vhost for the flow map, the web UI's diagram of message flow.
type Flows struct {
	*Clients
	// Trends returns this node's samples, and Members the number of nodes in the cluster.
	Trends  func([]api.ObjectRef, *api.Ranges) []api.Trends
	Members func() int
	Links   func(vhost string) []flowmap.Link
}

// HandlePeers registers the handler for other nodes' requests.
func (f Flows) HandlePeers() {
	remote.JSON[peers.Filter, flowsPage[json.RawMessage]](peers.Flows).Handle(f.Peers,
		func(ctx context.Context, _ string, r peers.Filter) (flowsPage[json.RawMessage], error) {
			all, complete := f.localClients(ctx, r.VHost)
			page, err := peers.FillPage(len(all), func(i int) any { return all[i] })
			return flowsPage[json.RawMessage]{page, !complete || len(page) < len(all)}, err
		})
}

// List implements flowmap.Clients. A node that does not respond makes the list incomplete.
func (f Flows) List(ctx context.Context, vhost string) ([]flowmap.Client, bool) {
	ctx, cancel := context.WithTimeout(ctx, flowsTimeout)
	defer cancel()
	all, complete := f.localClients(ctx, vhost)
	responded := 1
	peers.CallAll(f.Peers, func(peer string) (flowsPage[flowmap.Client], error) {
		return remote.JSON[peers.Filter, flowsPage[flowmap.Client]](peers.Flows).Send(ctx, rpc.To(f.Peers, peer), peers.Filter{VHost: vhost})
	}, func(peer string, remote flowsPage[flowmap.Client], err error) {
		if err != nil {
			f.Peers.Log.Debug("a node did not respond, and its clients are omitted from the map", "peer", peer, "err", err)
			return
		}
		all, complete, responded = append(all, remote.Clients...), complete && !remote.More, responded+1
	})
	complete = complete && responded >= f.Members()
	return flowmap.WithLinks(all, f.Links(vhost), complete), complete
}

// localClients returns up to flowmap.ClientsMax of this node's clients in a vhost, oldest first. complete is
// false if there are more.
func (f Flows) localClients(ctx context.Context, vhost string) (all []flowmap.Client, complete bool) {
	queues := map[api.ObjectRef][]string{} // by channel
	for _, c := range f.localConsumers(ctx, vhost, "") {
		channel := channelRef(c.Connection, c.Channel)
		queues[channel] = append(queues[channel], c.Queue)
	}
	active := f.Frontend.ActiveConnections(vhost)
	complete, active = len(active) <= flowmap.ClientsMax, active[:min(len(active), flowmap.ClientsMax)]
	var channels []api.ObjectRef
	for _, c := range active {
		for _, number := range c.ActiveChannels {
			channels = append(channels, channelRef(c.Name, number))
		}
	}
	trends := f.Trends(channels, &api.Ranges{})
	for i := range active {
		n := len(active[i].ActiveChannels)
		all, trends = append(all, describeFlows(&active[i], queues, trends[:n])), trends[n:]
	}
	return all, complete
}

func channelRef(connection string, number uint16) api.ObjectRef {
	return api.ObjectRef{Kind: api.ObjectChannel, Name: connection, ID: uint64(number)}
}

// describeFlows describes a connection. trends has an entry for each of its active channels.
func describeFlows(c *frontend.ActiveConnection, queues map[api.ObjectRef][]string, trends []api.Trends) flowmap.Client {
	name, _ := c.ClientProperties.String("connection_name")
	out := flowmap.Client{Connection: c.Name, Name: flowmap.ClientName(cmp.Or(name, c.User+"@"+c.PeerHost)), User: c.User, Exchanges: c.Exchanges}
	var subscribed []string // the stream protocol has one channel
	for _, s := range c.Streams {
		if !s.Publisher {
			subscribed = append(subscribed, s.Stream)
		} else if !slices.Contains(out.Targets, s.Stream) {
			out.Targets = append(out.Targets, s.Stream)
		}
	}
	slices.Sort(out.Targets)
	published := 0.0
	for i, t := range trends {
		published += t["publish"].Rate
		names := slices.Compact(slices.Sorted(slices.Values(slices.Concat(subscribed, queues[channelRef(c.Name, c.ActiveChannels[i])]))))
		for _, queue := range names {
			s := flowmap.Subscription{Queue: queue}
			if len(names) == 1 && t != nil {
				s.Rate = new(t["deliver"].Rate + t["deliver_no_ack"].Rate)
			}
			out.Queues = append(out.Queues, s)
		}
	}
	if !c.PublishedOnClosed { // the samples miss short-lived channels, so their rate is unknown
		out.Rate = &published
	}
	return out
}
