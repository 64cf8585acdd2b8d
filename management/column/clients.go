package column

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net"
	"strconv"
	"strings"

	"warren/management/api"
)

// Connections has the columns of connections, of any protocol.
var Connections = Table[*api.Connection]{HasFields: true, Columns: []Column[*api.Connection]{
	{Name: "user", Help: "User name"},
	{Name: "peer_host", Help: "Client address"},
	{Name: "peer_port", Help: "Client port"},
	{Name: "state", Help: "Connection state, such as running or blocked"},
	{
		Name: "pid",
		Help: "Connection identifier, for close_connection",
		Ctl:  func(c *api.Connection) any { return ErlangPID(c.Node, c.Name, 0) },
	},
	{Name: "name", Help: "Connection name (client and server addresses), for close_connection"},
	{Name: "user_provided_name", Help: "Connection name set by the client"},
	{Name: "vhost", Help: "Vhost name"},
	{Name: "node", Help: "Node that the client is connected to"},
	{Name: "channels", Help: "Number of open channels"},
	{Name: "host", Help: "Server address"},
	{Name: "port", Help: "Server port"},
	{Name: "ssl", Help: "Whether the connection uses TLS"},
	{Name: "protocol", Help: "Protocol and version", Value: func(c *api.Connection) any { return Protocol(c) }},
	{Name: "auth_mechanism", Help: "SASL mechanism of the login"},
	{Name: "channel_max", Help: "Negotiated maximum number of channels"},
	{Name: "frame_max", Help: "Negotiated maximum frame size, in bytes"},
	{Name: "timeout", Help: "Negotiated heartbeat timeout, in seconds"},
	{Name: "connected_at", Help: "Time of connection, in Unix milliseconds"},
	{Name: "recv_oct", Help: "Bytes received"},
	{Name: "send_oct", Help: "Bytes sent"},
	{Name: "client_properties", Help: "Properties sent by the client", Value: clientProperties},
	{Name: "container_id", Help: "Container ID of an AMQP 1.0 client"},
	{Name: "client_id", Help: "Client ID of an MQTT client"},
	{Name: "user_who_performed_action", Value: func(c *api.Connection) any { return c.User }},
	{Name: "type", Value: func(c *api.Connection) any { return "network" }},
}}

// Protocol returns the protocol of a connection, with its version.
func Protocol(c *api.Connection) string { return cmp.Or(c.Protocol, "AMQP 0-9-1") }

// clientProperties decodes what the client's node has encoded, so that a request can select a part of it.
func clientProperties(c *api.Connection) (properties any) {
	_ = json.Unmarshal(c.ClientProperties, &properties) // it is null if the node sent none
	return properties
}

// Channels has the columns of channels.
var Channels = Table[*api.Channel]{HasFields: true, Columns: []Column[*api.Channel]{
	{Name: "pid", Help: "Channel identifier", Ctl: func(c *api.Channel) any { return ErlangPID(c.Node, c.Connection, c.Number) }},
	{Name: "user", Help: "User name"},
	{Name: "consumer_count", Help: "Consumers on the channel"},
	{Name: "messages_unacknowledged", Help: "Messages delivered but not yet acknowledged"},
	{Name: "connection", Help: "Connection name", HTTP: func(c *api.Channel) any { return Absent }},
	{
		Name:  "name",
		Help:  "Connection name and channel number",
		Value: func(c *api.Channel) any { return api.ChannelName(c.Connection, c.Number) },
	},
	{Name: "number", Help: "Channel number"},
	{Name: "vhost", Help: "Vhost name"},
	{Name: "node", Help: "Node that the client is connected to"},
	{Name: "transactional", Help: "Whether the channel uses transactions"},
	{Name: "confirm", Help: "Whether the channel uses publisher confirms"},
	{Name: "messages_unconfirmed", Help: "Messages published but not yet confirmed"},
	{Name: "prefetch_count", Help: "Prefetch limit for new consumers; 0 is unlimited"},
	{Name: "global_prefetch_count", Help: "Prefetch limit of the channel; 0 is unlimited"},
	{Name: "client", HTTP: func(c *api.Channel) any { return Absent }},
	{Name: "state", HTTP: func(c *api.Channel) any { return "running" }},
	{Name: "connection_details", HTTP: func(c *api.Channel) any { return ConnectionDetails(c.Connection, c.Client) }},
	{Name: "user_who_performed_action", HTTP: func(c *api.Channel) any { return c.User }},
}}

// Consumer is a consumer in a list. Only the HTTP API needs the other fields.
type Consumer struct {
	*api.Consumer
	OutOfReach    bool       // a monitoring user sees the consumer, but cannot access its queue
	ChannelTrends api.Trends // may be nil
}

func (c Consumer) queue() any {
	queue := map[string]any{"name": c.Queue, "vhost": c.VHost}
	if c.OutOfReach {
		queue["out_of_reach"] = true
	}
	return queue
}

func (c Consumer) channelDetails() any {
	details := ConnectionDetails(c.Connection, c.Client)
	details["connection_name"], details["name"] = c.Connection, api.ChannelName(c.Connection, c.Channel)
	details["number"], details["node"], details["user"] = c.Channel, c.Node, c.User
	if c.ChannelTrends != nil {
		details["deliver_rate"] = c.ChannelTrends["deliver"].Rate + c.ChannelTrends["deliver_no_ack"].Rate
	}
	return details
}

// hasDetails reports whether the consumer's protocol has exclusive consumers and timeouts.
func (c Consumer) hasDetails() bool { return c.Exclusive != nil && c.TimeoutMs != nil }

// valueOf returns Absent for nil.
func valueOf[T any](p *T) any {
	if p == nil {
		return Absent
	}
	return *p
}

// Consumers has the columns of consumers.
var Consumers = Table[Consumer]{Columns: []Column[Consumer]{
	{Name: "queue_name", Help: "Queue name", Ctl: func(c Consumer) any { return c.Queue }},
	{
		Name: "channel_pid",
		Help: "Channel identifier, as in list_channels",
		Ctl:  func(c Consumer) any { return ErlangPID(c.Node, c.Connection, c.Channel) },
	},
	{Name: "consumer_tag", Help: "Consumer tag", Value: func(c Consumer) any { return c.Tag }},
	{Name: "ack_required", Help: "Whether the consumer acknowledges messages manually", Value: func(c Consumer) any { return c.AckRequired }},
	{Name: "prefetch_count", Help: "Prefetch limit; 0 is unlimited", Value: func(c Consumer) any { return c.Prefetch }},
	{Name: "active", Help: "False while another consumer is the single active consumer", Value: func(c Consumer) any { return c.Active }},
	{
		Name: "arguments",
		Help: "Consumer arguments",
		Ctl:  func(c Consumer) any { return c.Arguments },
		HTTP: func(c Consumer) any { return c.ArgumentObject() },
	},
	{
		Name: "activity_status",
		Ctl:  func(c Consumer) any { return when(c.Status != "", c.Status) },
		HTTP: func(c Consumer) any { return when(c.hasDetails(), c.Status) },
	},
	{Name: "exclusive", HTTP: func(c Consumer) any { return when(c.hasDetails(), valueOf(c.Exclusive)) }},
	{Name: "consumer_timeout", HTTP: func(c Consumer) any { return when(c.hasDetails(), valueOf(c.TimeoutMs)) }},
	{Name: "messages_unacknowledged", HTTP: func(c Consumer) any { return valueOf(c.Unacked) }},
	{Name: "queue", HTTP: Consumer.queue},
	{Name: "channel_details", HTTP: Consumer.channelDetails},
}}

// ErlangPID returns a substitute for RabbitMQ's Erlang process ID of a connection (channel 0) or a channel. Like an
// Erlang process ID, the result contains no spaces.
func ErlangPID(node, connection string, channel uint16) string {
	return fmt.Sprintf("<%s.%d.%d>", node, crc32.ChecksumIEEE([]byte(connection)), channel)
}

// ConnectionDetails describes a connection inside another object: its name, the client's address (the start
// of the name), and the client-provided name if there is one.
func ConnectionDetails(name, client string) map[string]any {
	peer, _, _ := strings.Cut(name, " -> ")
	host, port, _ := net.SplitHostPort(peer)
	number, _ := strconv.Atoi(port)
	o := map[string]any{"name": name, "peer_host": host, "peer_port": number}
	if client != "" {
		o["user_provided_name"] = client
	}
	return o
}
