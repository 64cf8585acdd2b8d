package command

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/command/output"
)

// streamTask runs the commands of rabbitmq-streams.
type streamTask struct {
	clientTask
	streams api.Streams
}

func (streamTask) Bind(t *task, n *Node) streamTask {
	return streamTask{clientTask{t, n.Clients}, n.Streams}
}

func streamCommands() []Command {
	return []Command{
		{
			Name: "stream_status", Group: GroupStreams, Args: "<stream>",
			Help:     "Show the replicas and readers of a stream on each node",
			Examples: []string{"stream_status --vhost shop events"},
			NumArgs:  Count{1, 1},
			Options:  []Option{{Name: "tracking", Default: false, Help: "List the stored offsets and publishing IDs instead"}},
			Do:       newAction(streamTask.streamStatus, requireVHost),
			Local:    printStreamStatus,
			Columns: []Term{
				{"role", "writer, replica, down if the node does not respond, or reader if it has readers and no replica"},
				{"node", "Node name"},
				{"offset", "Offset of the last message; -1 if there has been none"},
				{"committed_offset", "Same as offset, because replicas store only committed messages"},
				{"first_offset", "Offset of the oldest retained message"},
				{"readers", "Readers that are connected to the node"},
				{"segments", "Number of segment files"},
				{"bytes", "Size of the segment files"},
			},
			Banner: bannerf("Status of stream %s in vhost %s ...", bannerArg(0), vhostName),
		},
		{
			Name: "list_stream_tracking", Group: GroupStreams, Args: "<stream>",
			Help:     "List the stored offsets and publishing IDs of a stream",
			Examples: []string{"list_stream_tracking --offset events"},
			NumArgs:  Count{1, 1},
			Options: []Option{
				{Name: "all", Default: false, Help: "List both kinds (the default)"},
				{Name: api.TrackedOffset, Default: false, Help: "List the stored offsets"},
				{Name: api.TrackedWriter, Default: false, Help: "List the publishing IDs"},
			},
			Do: newAction(streamTask.listTracking, requireVHost),
			Columns: []Term{
				{"type", "offset or writer"}, {"name", "Consumer name or publisher reference"}, {"tracking_value", "Stored offset, or highest publishing ID"},
			},
			Banner: bannerf("Listing tracking information for stream %s ...", bannerArg(0)),
		},
		{
			Name: "reset_offset", Group: GroupStreams,
			Help:     "Set a consumer's stored offset to 0",
			Details:  "Stop the consumer first, or it stores its offset again.",
			Examples: []string{"reset_offset --stream events --reference billing"},
			Options: []Option{
				{Name: "stream", Value: "<stream>", Help: "Name of the stream (required)"},
				{Name: "reference", Value: "<name>", Help: "Name under which the offset is stored (required)"},
			},
			Do:     newAction(streamTask.resetOffset, requireVHost),
			Banner: bannerf("Resetting the stored offset ..."),
		},
	}
}

func streamClientCommands() []Command {
	connection, stream := Term{"connection_pid", "Connection identifier, for close_connection"}, Term{"stream", "Stream name"}
	nodeColumn := []Term{{"node", "Node that the client is connected to"}}
	return []Command{
		{
			Name: "list_stream_connections", Group: GroupStreams, Args: "[<column> ...]",
			Help:     "List the connections of the stream protocol on all nodes",
			Examples: []string{"list_stream_connections conn_name user subscriptions"},
			NumArgs:  Count{0, -1},
			Do:       newAction(streamTask.listConnections),
			Columns:  []Term{{"conn_name", "Connection name (client and server addresses), for close_connection"}},
			Optional: slices.Concat([]Term{
				{"user", "User name"}, {"peer_host", "Client address"}, {"peer_port", "Client port"}, {"connection_state", "running or blocked"},
				{"heartbeat", "Same as timeout"}, {"subscriptions", "Number of subscriptions"},
			}, connectionColumns("name", "channels", "channel_max")),
			Empty: connectionTextColumns(), InJSON: []string{"node"},
			Banner: bannerf("Listing stream connections ..."),
		},
		{
			Name: "list_stream_consumers", Group: GroupStreams, Args: "[<column> ...]",
			Help:     "List the subscriptions of the stream protocol in a vhost",
			Details:  "list_consumers also lists the consumers of other protocols.",
			Examples: []string{"list_stream_consumers stream offset offset_lag"},
			NumArgs:  Count{0, -1},
			Do:       newAction(streamTask.listConsumers, requireVHost),
			Columns: []Term{
				connection, {"subscription_id", "ID within the connection"}, stream, {"messages_consumed", "Messages delivered"},
				{"offset", "Offset of the last delivered message"}, {"offset_lag", "Messages that have not been delivered yet"},
				{"credits", "Chunks that the client is ready to receive"}, {"active", "False while another consumer is the single active consumer"},
				{"activity_status", "up, single_active or waiting"}, {"properties", "Properties of the subscription"},
			},
			Optional: nodeColumn,
			Banner:   bannerf("Listing stream consumers in vhost %s ...", vhostName),
		},
		{
			Name: "list_stream_publishers", Group: GroupStreams, Args: "[<column> ...]",
			Help:     "List the publishers of the stream protocol in a vhost",
			Examples: []string{"list_stream_publishers stream reference messages_confirmed"},
			NumArgs:  Count{0, -1},
			Do:       newAction(streamTask.listPublishers, requireVHost),
			Columns: []Term{
				connection, {"publisher_id", "ID within the connection"}, stream, {"reference", "Name for deduplication"},
				{"messages_published", "Messages received"}, {"messages_confirmed", "Messages confirmed"}, {"messages_errored", "Messages refused"},
			},
			Optional: nodeColumn,
			Banner:   bannerf("Listing stream publishers in vhost %s ...", vhostName),
		},
	}
}

func (t streamTask) findStream(name string) (*meta.Queue, error) {
	q := t.view.Queue(t.VHost, name)
	switch {
	case q == nil:
		return nil, api.Refused(api.ExitData, "The stream does not exist: '%s' in vhost '%s'", name, t.VHost)
	case !q.IsStream():
		return nil, api.Refused(api.ExitData, "queue '%s' is not a stream. Use quorum_status or list_queues", name)
	}
	return q, nil
}

func printStreamStatus(ctx context.Context, l *Line) error {
	if !l.Switch("tracking") {
		reply, err := l.send(ctx)
		if err == nil {
			l.ShowRows(reply.Rows)
		}
		return err
	}
	rows, err := l.List(ctx, "list_stream_tracking", l.vhost(), l.Args...)
	if err != nil {
		return err
	}
	for _, r := range rows {
		if r["reference"], r["value"] = r["name"], r["tracking_value"]; r["type"] == api.TrackedWriter {
			r["type"] = "sequence"
		}
	}
	l.Print.Show(output.Result{Columns: []string{"type", "reference", "value"}, Rows: rows})
	return nil
}

func (t streamTask) streamStatus(ctx context.Context) (r api.Reply, err error) {
	q, err := t.findStream(t.arg(0))
	if err != nil {
		return r, err
	}
	shares := t.streams.Shares(ctx, []*meta.Queue{q})[q.ID]
	for _, s := range shares {
		row := api.Row{"role": "reader", "node": s.Node, "readers": s.Readers}
		if x := s.Replica; x != nil {
			row["offset"], row["committed_offset"], row["first_offset"] = int64(x.Next)-1, int64(x.Next)-1, x.First
			if row["role"], row["segments"], row["bytes"] = "replica", x.Segments, x.Bytes; s.Leads {
				row["role"] = "writer"
			}
		}
		r.Rows = append(r.Rows, row)
	}
	for _, n := range t.view.Nodes() {
		g := t.view.Group(q.Group)
		if g != nil && slices.Contains(g.Replicas, n.ID) && !slices.ContainsFunc(shares, func(s api.StreamShare) bool { return s.Node == n.Name }) {
			r.Rows = append(r.Rows, api.Row{"role": "down", "node": n.Name})
		}
	}
	return r, nil
}

func (t streamTask) listTracking(ctx context.Context) (r api.Reply, err error) {
	q, err := t.findStream(t.arg(0))
	if err != nil {
		return r, err
	}
	tracked, err := t.streams.Tracking(ctx, q)
	listBothKinds := t.Options["all"] != "" || t.Options[api.TrackedOffset] == "" && t.Options[api.TrackedWriter] == ""
	for _, x := range tracked {
		if listBothKinds || t.Options[x.Kind] != "" {
			r.Rows = append(r.Rows, api.Row{"type": x.Kind, "name": x.Name, "tracking_value": x.Value})
		}
	}
	return r, err
}

func (t streamTask) resetOffset(ctx context.Context) (r api.Reply, err error) {
	stream, name := t.Options["stream"], t.Options["reference"]
	if stream == "" || name == "" {
		return r, api.Refused(api.ExitUsage, "--stream and --reference are required")
	}
	q, err := t.findStream(stream)
	if err != nil {
		return r, err
	}
	found, err := t.streams.ResetOffset(ctx, q, name)
	if err == nil && !found {
		err = api.Refused(api.ExitData, "no offset is stored under '%s'. Use list_stream_tracking to see the names", name)
	}
	return r, err
}

func (t streamTask) listConnections(ctx context.Context) (api.Reply, error) {
	subscriptions := map[string]int{}
	for _, c := range t.streams.Clients(ctx, "", "") {
		if !c.Publisher {
			subscriptions[c.Connection]++
		}
	}
	return t.listConnectionsOf(ctx, api.StreamProtocol, func(row api.Row, c *api.Connection) {
		row["conn_name"], row["connection_state"], row["heartbeat"] = c.Name, c.State, c.Timeout
		row["subscriptions"] = subscriptions[c.Name]
	})
}

func (t streamTask) listConsumers(ctx context.Context) (api.Reply, error) {
	return t.listClients(ctx, false), nil
}

func (t streamTask) listPublishers(ctx context.Context) (api.Reply, error) {
	return t.listClients(ctx, true), nil
}

func (t streamTask) listClients(ctx context.Context, publishers bool) (r api.Reply) {
	for _, c := range t.streams.Clients(ctx, t.VHost, "") {
		if c.Protocol != api.StreamProtocol || c.Publisher != publishers {
			continue
		}
		row := c.Row()
		row["connection_pid"], row["stream"], row["node"] = column.ErlangPID(c.Node, c.Connection, 0), c.Stream, c.Node
		row["messages_published"], row["messages_confirmed"], row["messages_errored"] = c.Published, c.Confirmed, c.Errored
		row["messages_consumed"] = c.Consumed
		r.Rows = append(r.Rows, row)
	}
	return r
}
