package command

import (
	"slices"

	"warren/management/api"
	"warren/management/column"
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

// termsOf returns the columns of a table that ctl offers, apart from some.
func termsOf[T any](t column.Table[T], except ...string) (terms []Term) {
	for _, c := range t.Columns {
		if c.Help != "" && !slices.Contains(except, c.Name) {
			terms = append(terms, Term{c.Name, c.Help})
		}
	}
	return terms
}

// connectionColumns returns the columns that the lists of single protocols share, apart from some.
func connectionColumns(except ...string) []Term {
	return termsOf(column.Connections, append(except, "user", "peer_host", "peer_port", "state", "container_id", "client_id")...)
}
