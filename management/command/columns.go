package command

import (
	"fmt"
	"hash/crc32"
	"slices"

	"warren/management/api"
)

// Term is a column, key or option with its description.
type Term struct{ Name, Help string }

// Names returns the names of terms.
func Names(terms []Term) (names []string) {
	for _, t := range terms {
		names = append(names, t.Name)
	}
	return names
}

// TakesColumns reports whether the command is a list whose arguments select the columns.
func (c *Command) TakesColumns() bool { return c.Columns != nil && c.NumArgs.Max < 0 }

// ColumnNames returns the default and optional columns of a command that TakesColumns, and nil for any other.
func (c *Command) ColumnNames() []string {
	if !c.TakesColumns() {
		return nil
	}
	return Names(slices.Concat(c.Columns, c.Optional))
}

// Rows include every column that RabbitMQ has, so that scripts and monitors find them. Columns without
// meaning in Warren are 0 or empty.

// fillMissingColumns adds the requested columns that a row lacks: 0 for those in numericColumns, otherwise
// "".
func (t *task) fillMissingColumns(r api.Row, numericColumns []string) {
	for _, column := range t.Args {
		if _, ok := r[column]; ok {
			continue
		}
		if r[column] = ""; slices.Contains(numericColumns, column) {
			r[column] = 0
		}
	}
}

// queueNumericColumns returns the numeric queue columns that are always 0, or 0 until the leader has reported
// them.
func queueNumericColumns() []string {
	return []string{
		"messages_ready_ram", "messages_unacknowledged_ram", "messages_ram", "messages_persistent",
		"message_bytes", "message_bytes_ready", "message_bytes_unacknowledged", "message_bytes_ram", "message_bytes_persistent",
		"disk_reads", "disk_writes", "consumer_utilisation", "consumer_capacity", "memory",
	}
}

func connectionNumericColumns() []string { return []string{"recv_cnt", "send_cnt", "send_pend"} }

// connectionTextColumns returns the connection columns that default to "".
func connectionTextColumns() []string { return append(connectionTLSColumns(), "container_id") }

func connectionTLSColumns() []string {
	return []string{
		"ssl_protocol", "ssl_key_exchange", "ssl_cipher", "ssl_hash", "peer_cert_subject", "peer_cert_issuer", "peer_cert_validity",
		"peer_cert_serial_number",
	}
}

func channelNumericColumns() []string { return []string{"messages_uncommitted", "acks_uncommitted"} }

// fakeErlangPID returns a substitute for RabbitMQ's Erlang process ID of a connection (channel 0) or a channel. Like an
// Erlang process ID, the result contains no spaces.
func fakeErlangPID(node, connection string, channel uint16) string {
	return fmt.Sprintf("<%s.%d.%d>", node, crc32.ChecksumIEEE([]byte(connection)), channel)
}

func queueColumns() []Term {
	return []Term{
		{"vhost", "Vhost name"},
		{"messages_ready", "Messages waiting for delivery"},
		{"messages_unacknowledged", "Messages delivered but not yet acknowledged"},
		{"consumers", "Number of consumers"},
		{"durable", "Whether the queue survives restarts"},
		{"auto_delete", "Whether the queue is deleted when its last consumer leaves"},
		{"exclusive", "Whether the queue belongs to one connection"},
		{"arguments", "Queue arguments"},
		{"policy", "Policy that applies"},
		{"operator_policy", "Operator policy that applies"},
		{"effective_policy_definition", "Combined definition of the policy and the operator policy"},
		{"type", "Declared queue type: classic, quorum or stream"},
		{"group", "Raft group; empty if the queue is not replicated"},
		{"leader", "Node that leads the queue"},
		{"state", "running, or down if the leader does not respond"},
		{"paused", "Whether deliveries are paused"},
		{"changing", "Whether the queue still accepts an old declaration; see change_queue"},
		{"old_declaration_used", "When a client last used an old declaration since the change, in UTC, or never"},
		{"blocked", "Why publishes to the queue wait: disk or quota; otherwise empty"},
		{"pid", "Same as the 'leader' column"},
		{"members", "Nodes that hold a replica"},
		{"online", "Members that are up"},
		{"messages_persistent", "Messages stored on disk"},
		{"messages_ram", "Messages whose body is in memory"},
		{"messages_ready_ram", "Ready messages whose body is in memory"},
		{"messages_unacknowledged_ram", "Unacknowledged messages whose body is in memory"},
		{"message_bytes", "Total size of the messages"},
		{"message_bytes_ready", "Size of the ready messages"},
		{"message_bytes_unacknowledged", "Size of the unacknowledged messages"},
		{"message_bytes_ram", "Size of the messages in memory"},
		{"message_bytes_persistent", "Size of the messages stored on disk"},
		{"memory", "Memory used by the queue, in bytes"},
		{"consumer_capacity", "Fraction of the time in which consumers could accept a message"},
		{"consumer_utilisation", "Same as consumer_capacity"},
		{"head_message_timestamp", "Timestamp property of the first message"},
		{"idle_since", "Time at which the queue became idle"},
		{"oldest_message_age", "Seconds since the oldest message entered the queue"},
		{"oldest_message_age_lower_bound", "Whether that message may be older than reported"},
		{"backlog_trend", "growing, draining or steady, over the last minute"},
		{"backlog_rate", "Change in the number of messages per second"},
		{"time_to_empty", "Seconds until a draining queue is empty"},
	}
}

func connectionColumns() []Term {
	return []Term{
		{"pid", "Connection identifier, for close_connection"},
		{"name", "Connection name (client and server addresses), for close_connection"},
		{"user_provided_name", "Connection name set by the client"},
		{"vhost", "Vhost name"},
		{"node", "Node that the client is connected to"},
		{"channels", "Number of open channels"},
		{"host", "Server address"},
		{"port", "Server port"},
		{"ssl", "Whether the connection uses TLS"},
		{"protocol", "Protocol and version"},
		{"auth_mechanism", "SASL mechanism of the login"},
		{"channel_max", "Negotiated maximum number of channels"},
		{"frame_max", "Negotiated maximum frame size, in bytes"},
		{"timeout", "Negotiated heartbeat timeout, in seconds"},
		{"connected_at", "Time of connection, in Unix milliseconds"},
		{"recv_oct", "Bytes received"},
		{"send_oct", "Bytes sent"},
		{"client_properties", "Properties sent by the client"},
	}
}

func channelColumns() []Term {
	return []Term{
		{"connection", "Connection name"},
		{"name", "Connection name and channel number"},
		{"number", "Channel number"},
		{"vhost", "Vhost name"},
		{"node", "Node that the client is connected to"},
		{"transactional", "Whether the channel uses transactions"},
		{"confirm", "Whether the channel uses publisher confirms"},
		{"messages_unconfirmed", "Messages published but not yet confirmed"},
		{"prefetch_count", "Prefetch limit for new consumers; 0 is unlimited"},
		{"global_prefetch_count", "Prefetch limit of the channel; 0 is unlimited"},
	}
}
