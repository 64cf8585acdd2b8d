package command

import (
	"context"
	"slices"
	"strings"

	"warren/management/api"
	"warren/management/column"
)

func stompCommands() []Command {
	return []Command{{
		Name: "list_stomp_connections", Group: GroupConnections, Args: "[<column> ...]",
		Help:     "List the STOMP connections on all nodes",
		Details:  "The list includes STOMP over WebSocket.",
		Examples: []string{"list_stomp_connections conn_name auth_login version"},
		NumArgs:  Count{0, -1},
		Do:       newAction(clientTask.listSTOMPConnections),
		Columns: []Term{
			{"session_id", "The session header of the CONNECTED frame"},
			{"conn_name", "Connection name (client and server addresses), for close_connection"},
		},
		Optional: slices.Concat([]Term{
			{"auth_login", "User name"}, {"version", "STOMP version"}, {"implicit_connect", "Whether the client logged in without a CONNECT frame"},
			{"peer_host", "Client address"}, {"peer_addr", "Same as peer_host"}, {"peer_port", "Client port"}, {"connection_state", "running or blocked"},
			{"connection", "Same as pid"}, {"channel", "Channel identifier, as in list_channels"},
		}, connectionColumns("name", "user_provided_name")),
		Empty:  connectionTextColumns(),
		Banner: bannerf("Listing STOMP connections ..."),
	}}
}

func (t clientTask) listSTOMPConnections(ctx context.Context) (api.Reply, error) {
	return t.listConnectionsOf(ctx, "STOMP ", func(row api.Row, c *api.Connection) {
		_, version, _ := strings.Cut(c.Protocol, "STOMP ")
		row["conn_name"], row["connection_state"], row["auth_login"], row["peer_addr"] = c.Name, c.State, c.User, c.PeerHost
		row["version"], row["connection"], row["channel"] = version, row["pid"], column.ErlangPID(c.Node, c.Name, 1)
		row["implicit_connect"] = c.ImplicitConnect
	})
}
