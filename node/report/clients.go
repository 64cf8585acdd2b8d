package report

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"warren/broker"
	"warren/broker/session"
	"warren/cluster/rpc"
	"warren/frontend"
	"warren/internal/budget"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/certificate"
	"warren/node/peers"
)

var (
	connectionsCall = remote.JSON[connectionsRequest, connectionsPage](peers.Connections)
	closeConnection = remote.JSON[closeRequest, bool](peers.CloseConnection)
	listChannels    = peers.List[api.Channel](peers.Channels)
	listConsumers   = peers.List[api.Consumer](peers.Consumers)
)

// connectionsRequest requests the connections with an ID above After, restricted to Name if that is set.
type connectionsRequest struct {
	Name  string `json:"name,omitempty"`
	After uint64 `json:"after,omitempty"`
}

type connectionsPage struct {
	Connections []json.RawMessage `json:"connections"`    // each an api.Connection
	Next        uint64            `json:"next,omitempty"` // 0 on the last page
}

type closeRequest struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// Clients lists the connections, channels and consumers of all nodes that respond, and closes connections.
type Clients struct {
	ID, Name string // of this node
	Frontend *frontend.Server
	Broker   *broker.Broker
	Peers    peers.Network
	Backstop *budget.Backstop // may be nil
}

// HandlePeers registers the handlers for other nodes' requests.
func (cs *Clients) HandlePeers() {
	type pageKey struct {
		peer string
		connectionsRequest
	}
	var remainders peers.Remainders[pageKey, frontend.ConnectionInfo]
	connectionsCall.Handle(cs.Peers, func(_ context.Context, from string, r connectionsRequest) (connectionsPage, error) {
		all := remainders.Take(pageKey{from, r}, cs.Frontend.Connections)
		p, rest, err := cs.fillPage(all, r)
		if p.Next != 0 {
			remainders.Keep(pageKey{from, connectionsRequest{r.Name, p.Next}}, rest)
		}
		return p, err
	})
	closeConnection.Handle(cs.Peers, func(_ context.Context, _ string, r closeRequest) (bool, error) {
		return cs.Frontend.CloseConnection(r.Name, r.Reason), nil
	})
	holdersCall.Handle(cs.Peers, func(_ context.Context, _ string, q api.HolderQuery) ([]api.Holder, error) {
		return cs.localHolders(q), nil
	})
	listChannels.Handle(cs.Peers, func(context.Context, peers.Filter) []api.Channel { return cs.localChannels() })
	listSessions.Handle(cs.Peers, func(_ context.Context, f peers.Filter) []api.Session { return cs.localSessions(f.Connection) })
	listConsumers.Handle(cs.Peers, func(ctx context.Context, f peers.Filter) []api.Consumer {
		return cs.localConsumers(ctx, f.VHost, f.Queue)
	})
}

// Connections returns all connections, or those with the given name on the first node that has any.
func (cs *Clients) Connections(ctx context.Context, name string) []api.Connection {
	all := cs.localConnections(name)
	found := func() bool { return name != "" && len(all) > 0 }
	if found() {
		return all
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	peers.CallAll(cs.Peers, func(peer string) ([]api.Connection, error) {
		return cs.fetchConnections(ctx, peer, name)
	}, func(peer string, remote []api.Connection, err error) {
		if err == nil {
			all = append(all, remote...)
		}
		if found() {
			cancel()
		} else if err != nil {
			cs.Peers.Log.Warn("a node did not respond and is omitted from the list of connections", "peer", peer, "err", err)
		}
	})
	return all
}

func (cs *Clients) fetchConnections(ctx context.Context, peer, name string) ([]api.Connection, error) {
	return peers.ReadPages(func(after uint64) (all []api.Connection, next uint64, err error) {
		p, err := connectionsCall.Send(ctx, rpc.To(cs.Peers, peer), connectionsRequest{name, after})
		for _, raw := range p.Connections {
			c := api.Connection{NodeID: peer}
			err = cmp.Or(err, json.Unmarshal(raw, &c))
			all = append(all, c)
		}
		return all, p.Next, err
	})
}

// fillPage returns the requested page of all, which is sorted by ID, and the connections after it.
func (cs *Clients) fillPage(all []frontend.ConnectionInfo, r connectionsRequest) (p connectionsPage, rest []frontend.ConnectionInfo, err error) {
	all = slices.DeleteFunc(all, func(c frontend.ConnectionInfo) bool { return c.ID <= r.After || r.Name != "" && r.Name != c.Name })
	p.Connections, err = peers.FillPage(len(all), func(i int) any { return cs.toAPIConnection(&all[i]) })
	if err == nil && len(p.Connections) < len(all) {
		p.Next, rest = all[len(p.Connections)-1].ID, all[len(p.Connections):]
	}
	return p, rest, err
}

// CloseConnection closes a connection on any node.
func (cs *Clients) CloseConnection(ctx context.Context, c api.Connection, reason string) bool {
	if c.NodeID == cs.ID {
		return cs.Frontend.CloseConnection(c.Name, reason)
	}
	closed, err := closeConnection.Send(ctx, rpc.To(cs.Peers, c.NodeID), closeRequest{c.Name, reason})
	if err != nil {
		cs.Peers.Log.Warn("failed to close a connection on another node", "peer", c.NodeID, "name", c.Name, "err", err)
	}
	return closed
}

// Channels returns all open channels.
func (cs *Clients) Channels(ctx context.Context) []api.Channel {
	return listChannels.AppendAll(ctx, cs.Peers, cs.localChannels(), peers.Filter{})
}

// Consumers returns the consumers in a vhost, or those of one of its queues.
func (cs *Clients) Consumers(ctx context.Context, vhost, queue string) []api.Consumer {
	local := make(chan []api.Consumer, 1)
	go func() { local <- cs.localConsumers(ctx, vhost, queue) }() // all nodes may have to wait for the same leader
	remote := listConsumers.AppendAll(ctx, cs.Peers, nil, peers.Filter{VHost: vhost, Queue: queue})
	all := append(<-local, remote...)
	return slices.DeleteFunc(all, func(c api.Consumer) bool { return queue != "" && c.Queue != queue })
}

// OwnConnections returns the connections to this node.
func (cs *Clients) OwnConnections() []api.Connection { return cs.localConnections("") }

func (cs *Clients) localConnections(name string) (all []api.Connection) {
	for _, c := range cs.Frontend.Connections() {
		if name == "" || c.Name == name {
			all = append(all, cs.toAPIConnection(&c))
		}
	}
	return all
}

func (cs *Clients) toAPIConnection(c *frontend.ConnectionInfo) api.Connection {
	return api.Connection{
		Name: c.Name, Protocol: c.Protocol, UserProvidedName: c.ClientName(), User: c.User, VHost: c.VHost,
		Node: cs.Name, NodeID: cs.ID, State: c.State, Channels: c.Channels,
		PeerHost: c.PeerHost, PeerPort: c.PeerPort, Host: c.Host, Port: c.Port,
		SSL: c.TLS != nil, ConnectionTLS: certificate.DescribeConnection(c.TLS), AuthMechanism: c.Mechanism,
		ChannelMax: c.ChannelMax, FrameMax: c.FrameMax, Timeout: int64(c.Heartbeat.Seconds()),
		ConnectedAt: c.OpenedAt.UnixMilli(), RecvOct: c.BytesReceived, SendOct: c.BytesSent, SendPend: new(c.BytesPending),
		ClientProperties: api.Properties(c.ClientProperties), OutsideAdministrator: c.OutsideAdministrator,
		SessionID: c.Session, ImplicitConnect: c.Implicit, ContainerID: c.ContainerID,
		ClientID: c.ClientID, CleanStart: c.CleanStart, HasWill: c.HasWill,
	}
}

// OwnChannels yields the channels on this node.
func (cs *Clients) OwnChannels(yield func(api.Channel) bool) {
	for c := range cs.Frontend.EachChannel {
		channel := api.Channel{
			Connection: c.Connection.Name, Node: cs.Name, Number: c.Number, User: c.Connection.User, VHost: c.Connection.VHost,
			Transactional: c.Transactional, Confirm: c.Confirm, Consumers: c.Consumers,
			Unacked: c.Unacked, Unconfirmed: c.Unconfirmed, Prefetch: c.Prefetch, GlobalLimit: c.GlobalLimit,
			Uncommitted: new(c.Uncommitted), AcksUncommitted: new(c.AcksUncommitted), Client: c.Connection.ClientName(), Messages: c.Messages,
		}
		if !yield(channel) {
			return
		}
	}
}

// localConsumers joins the broker's consumers on this node with the consumer tags from their connections.
func (cs *Clients) localConsumers(ctx context.Context, vhost, queue string) (out []api.Consumer) {
	consumers := cs.Broker.Consumers(ctx, vhost, queue)
	if !cs.mayList("consumers", len(consumers)) {
		return nil
	}
	out = slices.Grow(out, len(consumers))
	frontendConsumers := cs.Frontend.Consumers()
	for _, c := range consumers {
		i, known := findConsumer(frontendConsumers, c.ID)
		if !known {
			continue // the consumer has just ended
		}
		out = append(out, api.Consumer{
			VHost: c.Queue.VHost, Queue: c.Queue.Name, Connection: frontendConsumers[i].Connection, Node: cs.Name, User: frontendConsumers[i].User, Channel: frontendConsumers[i].Channel, Tag: frontendConsumers[i].Tag,
			AckRequired: !c.NoAck, Prefetch: c.Prefetch, Active: c.Active, Arguments: api.Arguments(c.Args),
			Exclusive: new(c.Exclusive), TimeoutMs: new(c.TimeoutMs), Status: activityStatus(&c),
			Client: frontendConsumers[i].Client, Unacked: new(c.Unacked),
		})
	}
	for _, c := range cs.Frontend.StreamClients() {
		if !c.Publisher && c.VHost == vhost && (queue == "" || c.Stream == queue) {
			out = append(out, cs.describeSubscription(&c))
		}
	}
	return out
}

func findConsumer(sorted []frontend.ConsumerInfo, id mq.ConsumerID) (index int, found bool) {
	return slices.BinarySearchFunc(sorted, id, func(c frontend.ConsumerInfo, id mq.ConsumerID) int { return cmp.Compare(c.ID, id) })
}

// describeSubscription converts a subscription of the stream protocol to a consumer, with RabbitMQ's tag.
func (cs *Clients) describeSubscription(c *frontend.StreamClient) api.Consumer {
	arguments := [][3]any{}
	for _, key := range slices.Sorted(maps.Keys(c.Properties)) {
		arguments = append(arguments, [3]any{key, "longstr", c.Properties[key]})
	}
	encoded, _ := json.Marshal(arguments) // encoding strings cannot fail
	return api.Consumer{
		VHost: c.VHost, Queue: c.Stream, Connection: c.Connection, Node: cs.Name, User: c.User, Tag: fmt.Sprint("stream.subid-", c.ID),
		Active: c.Active, Arguments: encoded, Exclusive: new(false), TimeoutMs: new(uint64(0)), Status: c.Status,
	}
}

// activityStatus returns RabbitMQ's activity status for a consumer, or that it has timed out.
func activityStatus(c *session.Consumer) string {
	switch {
	case c.TimedOut:
		return "timed_out"
	case !c.Single:
		return "up"
	case c.Active:
		return "single_active"
	}
	return "waiting"
}
