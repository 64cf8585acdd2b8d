package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/internal/safetext"
	"warren/management/api"
	"warren/mq"
)

// mqttCountMax bounds the reply of a list of sessions or retained messages.
const mqttCountMax = 10_000

// mqttTask runs the commands for MQTT sessions and retained messages.
type mqttTask struct {
	messageTask
	mqtt api.MQTT
}

func (mqttTask) Bind(t *task, n *Node) mqttTask { return mqttTask{messageTask{}.Bind(t, n), n.MQTT} }

func mqttCommands() []Command {
	paging := []Option{
		{Name: "start", Value: "<name>", Help: "Start at this value of the first column"},
		{Name: "rows", Integer: true, Value: "<n>", Help: "List at most n rows (default and maximum 10000)"},
	}
	return []Command{
		{
			Name: "list_mqtt_connections", Group: GroupConnections, Args: "[<column> ...]",
			Help:     "List the MQTT connections on all nodes",
			Details:  "The list includes MQTT over WebSocket.",
			Examples: []string{"list_mqtt_connections client_id user protocol"},
			NumArgs:  Count{0, -1},
			Do:       newAction(clientTask.listMQTTConnections),
			Columns:  []Term{{"client_id", "Client ID"}, {"conn_name", "Connection name (client and server addresses), for close_connection"}},
			Optional: slices.Concat([]Term{
				{"user", "User name"}, {"peer_host", "Client address"}, {"peer_port", "Client port"},
				{"connection_state", "running or blocked"}, {"connection", "Same as pid"},
				{"clean_sess", "Whether the client asked for a new session"}, {"will_msg", "Whether the client has set a will"},
				{"prefetch", "Limit on unacknowledged deliveries"}, {"messages_unacknowledged", "Deliveries that await the client's acknowledgement"},
				{"messages_unconfirmed", "Publishes that await the server's acknowledgement"},
			}, connectionColumns("name")),
			Empty:  append(connectionTextColumns(), "exchange", "ssl_login_name", "retainer_pid"),
			Banner: bannerf("Listing MQTT connections ..."),
		},
		{
			Name: "list_mqtt_sessions", Group: GroupConnections, Args: "[<prefix>]",
			Help:     "List the MQTT sessions whose client IDs have a prefix, or all",
			Examples: []string{"list_mqtt_sessions sensor-"},
			NumArgs:  Count{0, 1}, Options: paging,
			Do: newAction(mqttTask.listSessions, requireVHost),
			Columns: []Term{
				{"client_id", "Client ID"}, {"user", "User of the latest connection"}, {"node", "Node of the connection; empty if the client is offline"},
				{"persistent", "Whether the session outlives its connection"}, {"has_will", "Whether a will is set"},
				{"expires", "Time at which an offline session ends, in UTC"}, {"subscriptions", "Topic filters"},
			},
			Banner: bannerf(`Listing MQTT sessions in vhost "%s" ...`, vhostName),
		},
		{
			Name: "delete_mqtt_session", Group: GroupConnections, Args: "<client-id>",
			Help:     "Delete an MQTT session with its subscriptions and messages, and disconnect its client",
			Examples: []string{"delete_mqtt_session sensor-7"},
			NumArgs:  Count{1, 1},
			Options:  []Option{permanentDeletionOption()},
			Do:       newAction(mqttTask.deleteSession, requireVHost, (*task).requirePrimary),
			Banner:   bannerf(`Deleting MQTT session "%s" in vhost "%s" ...`, bannerArg(0), vhostName),
		},
		{
			Name: "list_retained_messages", Group: GroupMessages, Args: "[<filter>]",
			Help:     "List the retained MQTT messages that match a topic filter, or all",
			Examples: []string{"list_retained_messages 'home/+/temperature'"},
			NumArgs:  Count{0, 1}, Options: paging,
			Do: newAction(mqttTask.listRetained, requireVHost),
			Columns: []Term{
				{"topic", "Topic"}, {"qos", "QoS of the publish"}, {"expires", "Time at which the message expires, in UTC"},
				{"payload_bytes", "Payload size in bytes"}, {"payload", "First 256 bytes of the payload"},
			},
			Banner: bannerf(`Listing retained messages in vhost "%s" ...`, vhostName),
		},
		{
			Name: "delete_retained_messages", Group: GroupMessages, Args: "<filter>",
			Help:     "Delete the retained MQTT messages that match a topic filter",
			Details:  "Subscribers are not notified.",
			Examples: []string{"delete_retained_messages 'home/garage/#'"},
			NumArgs:  Count{1, 1}, LongRunning: true,
			Do:     newAction(mqttTask.deleteRetained, requireVHost),
			Banner: bannerf(`Deleting retained messages of "%s" in vhost "%s" ...`, bannerArg(0), vhostName),
		},
	}
}

func (t clientTask) listMQTTConnections(ctx context.Context) (api.Reply, error) {
	channels := t.channelsByConnection(ctx)
	return t.listConnectionsOf(ctx, "MQTT", func(row api.Row, c *api.Connection) {
		row["conn_name"], row["connection_state"], row["connection"] = c.Name, c.State, row["pid"]
		row["clean_sess"], row["will_msg"] = c.CleanStart, c.HasWill
		ch := channels[c.Name]
		row["prefetch"], row["messages_unacknowledged"], row["messages_unconfirmed"] = ch.Prefetch, ch.Unacked, ch.Unconfirmed
	})
}

// channelsByConnection returns one channel of each connection.
func (t clientTask) channelsByConnection(ctx context.Context) map[string]api.Channel {
	ctx, cancel := context.WithTimeout(ctx, ConnectionsTimeout)
	defer cancel()
	channels := map[string]api.Channel{}
	for _, ch := range t.clients.Channels(ctx) {
		channels[ch.Connection] = ch
	}
	return channels
}

func (t mqttTask) query() (api.MQTTQuery, error) {
	count, err := t.intOption("rows")
	return api.MQTTQuery{
		VHost: t.VHost, Filter: t.arg(0), From: t.Options["start"], Count: min(cmp.Or(count, mqttCountMax), mqttCountMax), BodyBytes: listPayloadBytes,
	}, err
}

// pageReply returns an empty reply, with a warning if another page begins at next.
func pageReply(next string) (r api.Reply) {
	if next != "" {
		r.Warning = "the list is incomplete: continue with --start " + safetext.ShellWord(next)
	}
	return r
}

func formatExpiry(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

func (t mqttTask) listSessions(ctx context.Context) (api.Reply, error) {
	q, err := t.query()
	if err != nil {
		return api.Reply{}, err
	}
	page, err := t.mqtt.Sessions(ctx, q)
	r := pageReply(page.Next)
	for _, s := range page.Items {
		r.Rows = append(r.Rows, api.Row{
			"client_id": s.ClientID, "user": s.User, "node": s.Node, "persistent": s.Persistent, "has_will": s.HasWill,
			"expires": formatExpiry(s.ExpiresMs), "subscriptions": s.Subscriptions,
		})
		if s.SubscriptionsOmitted > 0 {
			r.Warning = cmp.Or(r.Warning, "some sessions have more subscriptions than are listed")
		}
	}
	return r, err
}

func (t mqttTask) deleteSession(ctx context.Context) (api.Reply, error) {
	err := t.mqtt.DeleteSession(ctx, t.VHost, t.arg(0))
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.NotFound {
		err = api.Refused(api.ExitUnavailable, "%s", e.Text)
	}
	return api.Reply{}, err
}

func (t mqttTask) listRetained(ctx context.Context) (api.Reply, error) {
	q, err := t.query()
	if err != nil {
		return api.Reply{}, err
	}
	page, err := t.mqtt.Retained(ctx, t.caller(), q)
	r := pageReply(page.Next)
	for _, m := range page.Items {
		if m.Truncated {
			m.Payload += "…"
		}
		r.Rows = append(r.Rows, api.Row{"topic": m.Topic, "qos": m.QoS, "expires": formatExpiry(m.ExpiresMs), "payload_bytes": m.PayloadBytes, "payload": m.Payload})
	}
	return r, err
}

func (t mqttTask) deleteRetained(ctx context.Context) (api.Reply, error) {
	deleted, err := t.mqtt.DeleteAllRetained(ctx, t.VHost, t.arg(0))
	return api.Reply{Message: fmt.Sprintf("Retained messages deleted: %d", deleted)}, err
}
