package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/internal/typed"
	"warren/management/api"
	"warren/management/column"
	"warren/mq"
)

// Clients lists and closes the clients of the whole cluster. The lists omit a node that does not
// respond before ctx ends.
type Clients interface {
	// Connections returns the connections with a name, or all if name is empty.
	Connections(ctx context.Context, name string) []api.Connection
	Channels(ctx context.Context) []api.Channel
	// Sessions returns the sessions of an AMQP 1.0 connection.
	Sessions(ctx context.Context, c api.Connection) ([]api.Session, error)
	// Consumers returns the consumers in a vhost, or those of one of its queues.
	Consumers(ctx context.Context, vhost, queue string) []api.Consumer
	// CheckChannelList and CheckConsumerList return an error if this node has no memory for the list, and so would be
	// omitted from it.
	CheckChannelList() error
	CheckConsumerList() error
	Holders(ctx context.Context, q api.HolderQuery) []api.Holder
	// CloseConnection sends the reason to the client. False means that the connection
	// is gone, or that its node did not respond.
	CloseConnection(ctx context.Context, c api.Connection, reason string) bool
}

// clientTask runs the commands for connections, channels and consumers.
type clientTask struct {
	*task
	clients Clients
}

func (clientTask) Bind(t *task, n *Node) clientTask { return clientTask{t, n.Clients} }

// ConnectionsTimeout is how long the other nodes may take to list or close connections. Slower nodes are
// omitted.
const ConnectionsTimeout = 2 * time.Second

// closeTimeoutSeconds is the default timeout of commands that close connections one by one, with pauses.
const closeTimeoutSeconds = 60 * 60

func connectionCommands() []Command {
	return []Command{
		{
			Name: "list_connections", Group: GroupConnections, Args: "[<column> ...]",
			Help:     "List client connections on all nodes",
			Examples: []string{"list_connections name user node channels"},
			NumArgs:  Count{0, -1},
			Do:       newAction(clientTask.listConnections),
			Columns:  termsOf(column.Connections)[:4],
			Optional: termsOf(column.Connections)[4:],
			Empty:    slices.Concat(connectionNumericColumns(), connectionTLSColumns()),
			Banner:   bannerf("Listing connections ..."),
		},
		{
			Name: "list_channels", Group: GroupConnections, Args: "[<column> ...]",
			Help:     "List channels on all nodes",
			Examples: []string{"list_channels name prefetch_count messages_unacknowledged"},
			NumArgs:  Count{0, -1},
			Do:       newAction(clientTask.listChannels),
			Columns:  termsOf(column.Channels)[:4],
			Optional: termsOf(column.Channels)[4:],
			Empty:    channelNumericColumns(),
			Banner:   bannerf("Listing channels ..."),
		},
		{
			Name: "list_consumers", Group: GroupConnections, Args: "[<column> ...]",
			Help:     "List the consumers in a vhost",
			Examples: []string{"list_consumers queue_name consumer_tag active"},
			NumArgs:  Count{0, -1},
			Do:       newAction(clientTask.listConsumers, requireVHost),
			Columns:  termsOf(column.Consumers),
			Empty:    []string{"activity_status"},
			Banner:   bannerf("Listing consumers in vhost %s ...", vhostName),
		},
	}
}

func closeCommands() []Command {
	return []Command{
		{
			Name: "close_connection", Group: GroupConnections, Args: "<connection> <reason>",
			Help:     "Close a connection",
			Details:  "<connection> is the name or pid column of list_connections. The client receives <reason>.",
			Examples: []string{"close_connection '10.0.0.5:51234 -> 10.0.0.1:5672' 'stuck consumer'"},
			NumArgs:  Count{2, 2},
			Do:       newAction(clientTask.closeConnection), WithoutMajority: true,
			Banner: bannerf("Closing connection %s, reason: %s...", bannerArg(0), bannerArg(1)),
		},
		{
			Name: "close_all_connections", Group: GroupConnections, Args: "<reason>",
			Help:     "Close all connections to a vhost",
			Examples: []string{"close_all_connections --vhost shop 'planned maintenance'"},
			NumArgs:  Count{1, 1},
			Options:  append(closeOptions(), Option{Name: "global", Default: false, Help: "Close the connections to all vhosts"}),
			Do:       newAction(clientTask.closeAllConnections), WithoutMajority: true,
			Seconds: closeTimeoutSeconds, LongRunning: true,
			Banner: func(l *Line) string {
				if l.option("global") == "true" {
					return fmt.Sprintf("Closing all connections on all vhosts, reason: %s...", l.Args[0])
				}
				return fmt.Sprintf("Closing all connections in vhost %s, reason: %s...", l.vhost(), l.Args[0])
			},
		},
		{
			Name: "close_all_user_connections", Group: GroupConnections, Args: "<username> <reason>",
			Help:     "Close all connections of a user",
			Examples: []string{"close_all_user_connections app 'password rotated'"},
			NumArgs:  Count{2, 2},
			Options:  closeOptions(),
			Do:       newAction(clientTask.closeAllUserConnections), WithoutMajority: true,
			Seconds: closeTimeoutSeconds, LongRunning: true,
			Banner: bannerf(`Closing connections of user "%s", reason: %s...`, bannerArg(0), bannerArg(1)),
		},
	}
}

func closeOptions() []Option {
	return []Option{
		{Name: "limit", Integer: true, Value: "<n>", Help: "Close at most n connections"},
		{Name: "per-connection-delay", Integer: true, Unit: typed.Milliseconds, Value: "<ms>", Help: "Pause between connections, in milliseconds"},
	}
}

func (t clientTask) listChannels(ctx context.Context) (r api.Reply, err error) {
	if err := t.clients.CheckChannelList(); err != nil {
		return r, api.Refused(api.ExitUnavailable, "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	for _, x := range t.clients.Channels(ctx) {
		row := column.Channels.Row(&x)
		t.fillMissingColumns(row, channelNumericColumns())
		t.addRow(&r, row)
	}
	return r, nil
}

// listConsumers lists the consumers in a vhost, sorted by queue.
func (t clientTask) listConsumers(ctx context.Context) (r api.Reply, err error) {
	if err := t.clients.CheckConsumerList(); err != nil {
		return r, api.Refused(api.ExitUnavailable, "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	consumers := t.clients.Consumers(ctx, t.VHost, "")
	slices.SortStableFunc(consumers, func(a, b api.Consumer) int { return cmp.Compare(a.Queue, b.Queue) })
	for _, x := range consumers {
		t.addRow(&r, column.Consumers.Row(column.Consumer{Consumer: &x}))
	}
	return r, nil
}

// fetchConnections returns the cluster's connections with a name, or all if name is empty.
func (t clientTask) fetchConnections(ctx context.Context, name string) []api.Connection {
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	return t.clients.Connections(ctx, name)
}

func (t clientTask) listConnections(ctx context.Context) (api.Reply, error) {
	return t.listConnectionsOf(ctx, "", func(api.Row, *api.Connection) {})
}

// listConnectionsOf lists the connections whose protocol's name contains a text. addColumns completes each row.
func (t clientTask) listConnectionsOf(ctx context.Context, protocol string, addColumns func(api.Row, *api.Connection)) (r api.Reply, err error) {
	for _, x := range t.fetchConnections(ctx, "") {
		if !strings.Contains(column.Protocol(&x), protocol) {
			continue
		}

		row := column.Connections.Row(&x)
		t.fillMissingColumns(row, connectionNumericColumns())
		addColumns(row, &x)
		t.addRow(&r, row)
	}
	return r, nil
}

func (t clientTask) closeConnection(ctx context.Context) (api.Reply, error) {
	matches := t.fetchConnections(ctx, t.arg(0))
	if len(matches) == 0 {
		matches = slices.DeleteFunc(t.fetchConnections(ctx, ""), func(x api.Connection) bool { return column.ErlangPID(x.Node, x.Name, 0) != t.arg(0) })
	}
	if len(matches) == 0 || !t.clients.CloseConnection(ctx, matches[0], api.CloseReason(t.arg(1))) {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "there is no connection \"%s\". Use 'list_connections name' to see the names", t.arg(0))
	}
	return api.Reply{}, nil
}

func (t clientTask) closeAllConnections(ctx context.Context) (api.Reply, error) {
	global := t.Options["global"] != ""
	if !global {
		if err := requireVHost(t.task); err != nil {
			return api.Reply{}, err
		}
	}
	return t.closeMatching(ctx, func(x *api.Connection) bool { return global || x.VHost == t.VHost }, t.arg(0))
}

func (t clientTask) closeAllUserConnections(ctx context.Context) (api.Reply, error) {
	return t.closeMatching(ctx, func(x *api.Connection) bool { return x.User == t.arg(0) }, t.arg(1))
}

// closeMatching closes the matching connections, subject to --limit and --per-connection-delay.
func (t clientTask) closeMatching(ctx context.Context, match func(*api.Connection) bool, reason string) (api.Reply, error) {
	limit, err := t.intOption("limit")
	if err != nil {
		return api.Reply{}, err
	}
	pauseMs, err := t.intOption("per-connection-delay")
	if err != nil {
		return api.Reply{}, err
	}
	closedCount := 0
	for _, x := range t.fetchConnections(ctx, "") {
		if !match(&x) {
			continue
		}
		if limit > 0 && closedCount == limit {
			break
		}
		if pauseMs > 0 && closedCount > 0 {
			pause := time.NewTimer(mq.Duration(int64(pauseMs)))
			select {
			case <-pause.C:
			case <-ctx.Done():
				pause.Stop()
				return api.Reply{}, api.Refused(api.ExitUnavailable, "timed out after closing %d connections: increase --timeout", closedCount)
			}
		}
		if t.clients.CloseConnection(ctx, x, api.CloseReason(reason)) {
			closedCount++
		}
	}
	return api.Reply{Message: fmt.Sprintf("Closed %d connections", closedCount)}, nil
}
