package settings

import (
	"math"
	"strconv"

	"warren/frontend/intercept"
	"warren/internal/typed"
)

func clientRows(c *Config) []Row {
	socketBuffer := withKeywords("infinity 0", 0, capped(positive(typed.Bytes)))
	return []Row{
		{Key: "frame_max", Env: "WARREN_FRAME_MAX", Value: number(&c.FrameMax, clamp(zeroMeans(frameBytesMax, parseBinaryBytes), frameBytesMin, frameBytesMax)), Effect: ForNewConnections, Default: "131072", Example: "65536",
			Text: "The largest AMQP frame in bytes, from 8 KiB to 16 MiB. 0 means 16 MiB."},
		{Key: "initial_frame_max", Value: number(&c.FirstFrameMax, clamp(parseFirstFrame, frameBytesMin, firstFrameBytesMax)), Effect: ForNewConnections, Default: "8192", Example: "32768",
			Text: "The largest frame in bytes before a client has logged in, from 8 KiB to 128 KiB. Raise it for OAuth 2 tokens larger than 8 KiB."},
		{Key: "channel_max", Aliases: "max_channels max_channels_per_connection", Env: "WARREN_CHANNEL_MAX", Value: number(&c.ChannelMax, clamp(zeroMeans(math.MaxUint16, parseNatural), 1, math.MaxUint16)), Effect: ForNewConnections, Default: "2047", Example: "128",
			Text: "The maximum number of channels per connection. 0 means 65535."},
		{Key: "heartbeat", Env: "WARREN_HEARTBEAT", Value: number(&c.HeartbeatSeconds, clamp(natural(typed.Seconds), 0, math.MaxUint16)), Effect: ForNewConnections, Default: "60", Example: "30",
			Text: "The heartbeat timeout in seconds that the node proposes to clients. 0 proposes no heartbeats."},
		{Key: "max_message_size", Env: "WARREN_MAX_MESSAGE_SIZE", Value: number(&c.MaxMessageBytes, clamp(positive(typed.Bytes), 1, messageBytesMax)), Effect: ForNewConnections, Default: "16777216", Example: "134217728",
			Text: "The largest message body in bytes. The upper limit is 134217728 (128 MiB)."},
		{Key: "consumer_timeout", Env: "WARREN_CONSUMER_TIMEOUT", Value: number(&c.ConsumerTimeoutMs, withKeywords("undefined infinity false", 0, natural(typed.Milliseconds))), Effect: OnReload, Default: "0", Example: "1800000",
			Text: "The time in milliseconds that a consumer of a quorum queue has to acknowledge a delivery, unless the consumer or its queue sets a timeout. 0 means no limit."},
		{Key: "connection_max", Aliases: "max_connections", Env: "WARREN_CONNECTION_MAX", Value: limitValue(&c.ConnectionMax), Effect: OnReload, Default: "infinity", Example: "10000",
			Text: "The maximum number of AMQP connections to this node."},
		{Key: "channel_max_per_node", Value: limitValue(&c.NodeChannelMax), Effect: OnReload, Default: "infinity", Example: "50000",
			Text: "The maximum number of channels on this node, across all connections."},
		{Key: "cluster_queue_limit", Value: limitValue(&c.Quota.Queues), Effect: OnReload, Default: "infinity", Example: "10000",
			Text: "The maximum number of queues in the cluster. Further declarations fail with code 406, except in a definitions import or a restore. Set the same value on all nodes."},
		{Key: "cluster_exchange_limit", Value: limitValue(&c.Quota.Exchanges), Effect: OnReload, Default: "infinity", Example: "1000",
			Text: "The maximum number of exchanges in the cluster, including the predeclared ones. It is enforced like `cluster_queue_limit`."},
		{Key: "queue_types.stream.enabled", Value: negatedBool(&c.NoStreams), Effect: OnReload, Default: "true", Example: "false",
			Text: "With `false`, the node refuses to declare new streams, with code 406. Set the same value on all nodes."},
		{Key: "connection_max_per_address", Value: limitValue(&c.AddressConnectionMax), Effect: ForNewConnections, Default: "infinity", Example: "100",
			Text: "The maximum number of connections from one IP address to this node."},
		{Key: "connection_rate_max", Value: limitValue(&c.ConnectionRate), Effect: ForNewConnections, Default: "infinity", Example: "200",
			Text: "The maximum number of new connections per second to this node. A burst of the same size is accepted at once."},
		{Key: "consumer_max_per_channel", Value: limitValue(&c.ConsumerMax), Effect: ForNewConnections, Default: "infinity", Example: "100",
			Text: "The maximum number of consumers per channel. Exceeding it closes the connection with code 530."},
		{Key: "channel_tx_message_max", Value: limitValue(&c.TxMessageMax), Effect: ForNewConnections, Default: "infinity", Example: "1000",
			Text: "The maximum number of messages in a transaction. Exceeding it closes the channel with code 406. A transaction is also limited to 64 MiB."},
		{Key: "message_interceptors.incoming.set_header_timestamp.overwrite", Value: interceptorMode(&c.Interceptors.Time), Effect: ForNewConnections, Example: "false",
			Text: "If set, messages from AMQP clients get the `timestamp` property and the `timestamp_in_ms` header. `true` overwrites the publisher's values, and `false` keeps them."},
		{Key: "message_interceptors.incoming.set_header_routing_node.overwrite", Value: interceptorMode(&c.Interceptors.Node), Effect: ForNewConnections, Example: "false",
			Text: "If set, messages from AMQP clients get the `x-routed-by` header, with the name of the client's node. `true` overwrites the publisher's value, and `false` keeps it."},
		{Key: "proxy_protocol", Value: boolean(&c.ProxyProtocol), Default: "false", Example: "true",
			Text: "Requires a PROXY protocol header, version 1 or 2, at the start of each AMQP connection, before any TLS handshake. Logs, listings and `loopback_users` then use the address in the header, so allow only the proxy to reach the port."},
		{Key: "handshake_timeout", Value: timeoutValue(&c.HandshakeTimeout), Effect: ForNewConnections, Default: "10000", Example: "20000",
			Text: "The time in milliseconds that a client has to log in, or `infinity`."},
		{Key: "tcp_listen_options", Value: noneValue(&c.Socket, ""), Effect: ForNewConnections, Example: "none",
			Text: "The only value is `none`, which resets the socket options of earlier lines to their defaults."},
		{Key: "tcp_listen_options.nodelay", Value: negatedBool(&c.Socket.Delay), Effect: ForNewConnections, Default: "true", Example: "false",
			Text: "Sets `TCP_NODELAY` on AMQP connections."},
		{Key: "tcp_listen_options.keepalive", Value: negatedBool(&c.Socket.NoKeepAlive), Effect: ForNewConnections, Default: "true", Example: "false",
			Text: "Enables TCP keepalives on AMQP connections."},
		{Key: "tcp_listen_options.linger.on", Value: boolean(&c.Socket.Linger), Effect: ForNewConnections, Default: "false", Example: "true",
			Text: "Sets `SO_LINGER` on AMQP connections."},
		{Key: "tcp_listen_options.linger.timeout", Value: number(&c.Socket.LingerSeconds, fitting(31, typed.Seconds)), Effect: ForNewConnections, Default: "0", Example: "5",
			Text: "The `SO_LINGER` timeout in seconds."},
		{Key: "tcp_listen_options.sndbuf", Value: number(&c.Socket.SendBytes, socketBuffer).printIfSet(), Effect: ForNewConnections, Unset: "chosen by the kernel", Example: "196608",
			Text: "The size in bytes of the kernel's send buffer for each AMQP connection."},
		{Key: "tcp_listen_options.recbuf", Value: number(&c.Socket.ReceiveBytes, socketBuffer).printIfSet(), Effect: ForNewConnections, Unset: "chosen by the kernel", Example: "196608",
			Text: "The size in bytes of the kernel's receive buffer for each AMQP connection."},
	}
}

// parseFirstFrame parses initial_frame_max. It raises a value below frameBytesMin without a warning, because
// RabbitMQ's default used to be below that minimum.
func parseFirstFrame(v string) (int64, error) {
	n, err := parseBinaryBytes(v)
	return max(n, frameBytesMin), err
}

// interceptorMode returns the value for a key that adds a header or property to published messages. Setting the key
// enables the addition, and its Boolean value selects whether the publisher's own value is overwritten.
func interceptorMode(p *intercept.Mode) value {
	return parsedValue(p, func(v string) (intercept.Mode, error) {
		overwrite, err := typed.Bool(v)
		if overwrite {
			return intercept.Overwrite, err
		}
		return intercept.Keep, err
	}).printAs(strconv.FormatBool(*p == intercept.Overwrite)).printIfSet()
}
