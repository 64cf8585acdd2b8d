// Package logging formats a node's log, filters it by level and category, summarises repeats, and writes it
// to files and pipes. It also replaces the IDs of nodes and queues with their names.
package logging

import "log/slog"

// Record categories. Default applies to records whose category has no level of its own.
const (
	Default    = "default"
	Connection = "connection"
	Channel    = "channel"
	Queue      = "queue"
)

// Options configures the log. The zero value writes text to every output at the same level.
type Options struct {
	// ConsoleJSON and FileJSON write a JSON object for each record.
	ConsoleJSON, FileJSON bool
	// Stdout makes standard output the console instead of standard error.
	Stdout bool
	// FileLevel is the minimum level for the file. Nil selects the console's level.
	FileLevel *slog.Level
	// Categories holds the minimum level of each category, which applies in addition to an output's level.
	Categories map[string]slog.Level
	Rotation   Rotation
}
