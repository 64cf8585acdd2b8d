package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"warren/management/api"
)

// ConnectionsTimeout is how long the other nodes may take to say which connections they
// have, or to close one; one that takes longer is left out.
const ConnectionsTimeout = 2 * time.Second

// closeSeconds is how long the pauses may take between connections that are closed one by one.
const closeSeconds = 60 * 60

// connections are the commands about what clients have open.
func connections() []Command {
	return []Command{
		{
			Name: "list_connections", Args: "[<column> ...]", Help: "Clients' connections on all nodes",
			Takes:   Count{0, -1},
			Do:      (*task).listConnections,
			Columns: []string{"user", "peer_host", "peer_port", "state"},
			Known:   connectionColumns(), Empty: slices.Concat(connectionNumbers(), connectionTexts()),
			Banner: says("Listing connections ..."),
		},
		{
			Name: "list_channels", Args: "[<column> ...]", Help: "Clients' channels on all nodes",
			Takes:   Count{0, -1},
			Do:      (*task).listChannels,
			Columns: []string{"pid", "user", "consumer_count", "messages_unacknowledged"},
			Known:   channelColumns(), Empty: channelNumbers(),
			Banner: says("Listing channels ..."),
		},
		{
			Name: "list_consumers", Args: "[<column> ...]", Help: "Consumers in a vhost",
			Takes:   Count{0, -1},
			Do:      (*task).listConsumers,
			Columns: consumerColumns(), Known: consumerColumns(), Empty: []string{"activity_status"},
			Banner: says("Listing consumers in vhost %s ...", inVHost),
		},
		{
			Name: "close_connection", Args: "<name> <reason>", Help: "Close the connection that list_connections calls by that name",
			Takes: Count{2, 2},
			Do:    (*task).closeConnection, WithoutMajority: true,
			Banner: says("Closing connection %s, reason: %s...", arg(0), arg(1)),
		},
		{
			Name: "close_all_connections", Args: "[--global] [--limit <n>] [--per-connection-delay <ms>] <reason>", Help: "Close the connections to a vhost, or all",
			Takes: Count{1, 1}, Options: []Option{{Name: "global", Default: false}, {Name: "limit"}, {Name: "per-connection-delay"}},
			Do: (*task).closeAllConnections, WithoutMajority: true, Seconds: closeSeconds, Lasting: true,
			Banner: func(l *Line) string {
				if l.option("global") == "true" {
					return fmt.Sprintf("Closing all connections on all vhosts, reason: %s...", l.Args[0])
				}
				return fmt.Sprintf("Closing all connections in vhost %s, reason: %s...", l.vhost(), l.Args[0])
			},
		},
		{
			Name: "close_all_user_connections", Args: "<username> <reason>", Help: "Close the connections of a user",
			Takes: Count{2, 2}, Options: []Option{{Name: "limit"}, {Name: "per-connection-delay"}},
			Do: (*task).closeAllUserConnections, WithoutMajority: true,
			Seconds: closeSeconds, Lasting: true,
			Banner: says(`Closing connections of user "%s", reason: %s...`, arg(0), arg(1)),
		},
	}
}

func connectionColumns() []string {
	return []string{
		"pid", "name", "user_provided_name", "user", "vhost", "node", "state", "channels", "peer_host", "peer_port", "host", "port",
		"ssl", "protocol", "auth_mechanism", "channel_max", "frame_max", "timeout", "connected_at", "recv_oct", "send_oct", "client_properties",
	}
}

func channelColumns() []string {
	return []string{
		"pid", "connection", "name", "number", "user", "vhost", "node", "transactional", "confirm", "consumer_count",
		"messages_unacknowledged", "messages_unconfirmed", "prefetch_count", "global_prefetch_count",
	}
}

func consumerColumns() []string {
	return []string{"queue_name", "channel_pid", "consumer_tag", "ack_required", "prefetch_count", "active", "arguments"}
}

// channelName is what RabbitMQ's management calls a channel.
func channelName(connection string, number uint16) string {
	return fmt.Sprintf("%s (%d)", connection, number)
}

// rowOf is a struct with JSON names as a row.
func rowOf(v any) (api.Row, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	row := api.Row{}
	return row, json.Unmarshal(b, &row)
}

func (t *task) listChannels(ctx context.Context) (r api.Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	for _, x := range t.node.Channels(ctx) {
		row, err := rowOf(x)
		if err != nil {
			return r, err
		}
		row["pid"], row["name"] = pid(x.Node, x.Connection, x.Number), channelName(x.Connection, x.Number)
		t.fill(row, channelNumbers())
		r.Rows = append(r.Rows, row)
	}
	return r, nil
}

// listConsumers lists the consumers in a vhost by their queues.
func (t *task) listConsumers(ctx context.Context) (r api.Reply, err error) {
	if err := t.mustHaveVHost(); err != nil {
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	all := t.node.Consumers(ctx, t.VHost, "")
	slices.SortStableFunc(all, func(a, b api.Consumer) int { return cmp.Compare(a.Queue, b.Queue) })
	for _, x := range all {
		row, err := rowOf(x)
		if err != nil {
			return r, err
		}
		row["channel_pid"] = pid(x.Node, x.Connection, x.Channel)
		r.Rows = append(r.Rows, row)
	}
	return r, nil
}

// connections are those of the whole cluster, or those of a name.
func (t *task) connections(ctx context.Context, name string) []api.Connection {
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	return t.node.Connections(ctx, name)
}

// listConnections lists all connections.
func (t *task) listConnections(ctx context.Context) (r api.Reply, err error) {
	for _, x := range t.connections(ctx, "") {
		b, err := json.Marshal(x.Show())
		if err != nil {
			return r, err
		}
		row := api.Row{}
		if err := json.Unmarshal(b, &row); err != nil {
			return r, err
		}
		row["pid"] = pid(x.Node, x.Name, 0)
		t.fill(row, connectionNumbers())
		r.Rows = append(r.Rows, row)
	}
	return r, nil
}

func (t *task) closeConnection(ctx context.Context) (api.Reply, error) {
	found := t.connections(ctx, t.arg(0))
	if len(found) == 0 {
		found = slices.DeleteFunc(t.connections(ctx, ""), func(x api.Connection) bool { return pid(x.Node, x.Name, 0) != t.arg(0) })
	}
	if len(found) == 0 || !t.node.CloseConnection(ctx, found[0], api.CloseReason(t.arg(1))) {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "there is no connection \"%s\"", t.arg(0))
	}
	return api.Reply{}, nil
}

func (t *task) closeAllConnections(ctx context.Context) (api.Reply, error) {
	global := t.Options["global"] != ""
	if !global {
		if err := t.mustHaveVHost(); err != nil {
			return api.Reply{}, err
		}
	}
	return t.closeThose(ctx, func(x *api.Connection) bool { return global || x.VHost == t.VHost }, t.arg(0))
}

func (t *task) closeAllUserConnections(ctx context.Context) (api.Reply, error) {
	return t.closeThose(ctx, func(x *api.Connection) bool { return x.User == t.arg(0) }, t.arg(1))
}

// closeThose closes connections, at most as many as the option limit says, and
// with a pause after each, if one is asked for.
func (t *task) closeThose(ctx context.Context, which func(*api.Connection) bool, why string) (api.Reply, error) {
	limit, err := t.number("limit")
	if err != nil {
		return api.Reply{}, err
	}
	pauseMs, err := t.number("per-connection-delay")
	if err != nil {
		return api.Reply{}, err
	}
	closed := 0
	for _, x := range t.connections(ctx, "") {
		if !which(&x) {
			continue
		}
		if limit > 0 && closed == limit {
			break
		}
		if pauseMs > 0 && closed > 0 {
			pause := time.NewTimer(time.Duration(pauseMs) * time.Millisecond)
			select {
			case <-pause.C:
			case <-ctx.Done():
				pause.Stop()
				return api.Reply{}, api.Refused(api.ExitUnavailable, "closed %d connections, then the time was over", closed)
			}
		}
		if t.node.CloseConnection(ctx, x, api.CloseReason(why)) {
			closed++
		}
	}
	return api.Reply{Message: fmt.Sprintf("Closed %d connections", closed)}, nil
}

// number is a whole number among the options, 0 if it was not given.
func (t *task) number(option string) (int, error) {
	given := t.Options[option]
	if given == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(given)
	if err != nil || n < 0 {
		return 0, api.Refused(api.ExitUsage, "--%s must be a whole number", option)
	}
	return n, nil
}
