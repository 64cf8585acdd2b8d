package settings

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"warren/internal/typed"
	"warren/node/logging"
)

func logRows(c *Config) []Row {
	return slices.Concat([]Row{
		{Key: "log.console", Value: negatedBool(&c.NoConsoleLog), Effect: OnReload, Default: "true", Example: "false",
			Text: "Writes the log to the console."},
		{Key: "log.console.level", Value: levelValue(&c.LogLevel), Effect: OnReload, Default: "info", Example: "debug",
			Env: "WARREN_LOG_LEVEL", Flag: "log-level", Help: "log `level`: debug, info, warning, error or none",
			Text: "The log level: `debug`, `info`, `warning`, `error` or `none`. `notice` is read as `info`, and the levels above `error` as `error`. `warren ctl set_log_level` overrides all levels until the next reload."},
		{Key: "log.file", Env: "WARREN_LOG_FILE", Value: fileOrFalse(&c.LogFile), Effect: OnReload, Default: "false", Example: "/var/log/warren/warren.log",
			Text: "The path of the log file, or `false`. A reload reopens the file, so `logrotate` can move it first."},
		{Key: "log.audit.console", Value: boolean(&c.AuditConsole), Effect: OnReload, Default: "false", Example: "true",
			Text: "Writes the audit log to the console."},
		{Key: "log.audit.file", Env: "WARREN_AUDIT_FILE", Value: fileOrFalse(&c.AuditFile), Effect: OnReload, Default: "false", Example: "/var/log/warren/audit.json",
			Text: "The path of the audit log, or `false`. The audit log records logins, refusals and changes as JSON lines. A reload reopens the file."},
	}, markLenient(logOptionRows(&c.Log)))
}

func eventRows(c *Config) []Row {
	return []Row{
		{Key: "event_exchange.enabled", Value: boolean(&c.Events), Effect: OnReload, Unset: "`true` if `rabbitmq_event_exchange` is enabled", Example: "true",
			Text: "Publishes the events of all vhosts to the exchange `amq.rabbitmq.event`. Set it on every node."},
		{Key: "event_exchange.vhost", Value: parsedValue(&c.EventVHost, parseNonEmpty).printIfSet(), Unset: "the value of `default_vhost`", Example: "events",
			Text: "The vhost of `amq.rabbitmq.event`. If events are enabled, a starting node creates it."},
	}
}

// logOptionRows returns the logging options that a node can run without.
func logOptionRows(o *logging.Options) []Row {
	rotates := o.Rotation.Bytes > 0 || o.Rotation.Schedule != ""
	all := []Row{
		{Key: "log.dir", Value: validateOnly(parseText), Effect: OnReload, Example: "/var/log/warren",
			Text: "The directory for a relative `log.file`. Setting it also enables the log file `NODE.log`, unless `log.console = true` is the only configured output."},
		{Key: "log.console.formatter", Value: choice(&o.ConsoleJSON, "plaintext json", false, true).printIfSet(), Effect: OnReload, Default: "plaintext", Example: "json",
			Text: "The console's format: `plaintext` or `json`. JSON has one object per record, with the fields `time`, `level` and `msg`."},
		{Key: "log.console.stdio", Value: choice(&o.Stdout, "stderr stdout", false, true).printIfSet(), Effect: OnReload, Default: "stderr", Example: "stdout",
			Text: "The console's stream: `stderr` or `stdout`."},
		{Key: "log.file.formatter", Value: choice(&o.FileJSON, "plaintext json", false, true).printIfSet(), Effect: OnReload, Default: "plaintext", Example: "json",
			Text: "The log file's format: `plaintext` or `json`."},
		{Key: "log.file.level", Value: optionalValue(&o.FileLevel, levelValue), Effect: OnReload, Unset: "the console's level", Example: "warning",
			Text: "The log level of the log file."},
		{Key: "log.file.rotation.size", Value: number(&o.Rotation.Bytes, natural(typed.Bytes)).printWhen(rotates), Effect: OnReload, Example: "10485760",
			Text: "Rotates the log file at this size in bytes. A file that is also the audit log is never rotated."},
		{Key: "log.file.rotation.date", Value: parsedValue(&o.Rotation.Schedule, parseSchedule).printIfSet(), Effect: OnReload, Example: "$D0",
			Text: "Rotates the log file on a schedule. `$D0` is daily at 0:00, `$H30` hourly at minute 30, and `$W0D23` on Sundays at 23:00. `$M1D0` and `$MLD0` are the first and the last day of each month."},
		{Key: "log.file.rotation.count", Value: integer(&o.Rotation.Count, 31).printWhen(rotates), Effect: OnReload, Default: "0", Example: "5",
			Text: "The number of rotated files to keep, named `FILE.0`, `FILE.1` and so on. With 0, a rotation deletes the log, as in RabbitMQ."},
		{Key: "log.file.rotation.compress", Value: boolean(&o.Rotation.Compress).printWhen(rotates), Effect: OnReload, Default: "false", Example: "true",
			Text: "Compresses rotated files."},
		{Key: "log.default.level", Value: mapEntryValue(&o.Categories, logging.Default, levelValue), Effect: OnReload, Example: "warning",
			Text: "The log level of the records whose category has no level of its own."},
	}
	for _, category := range []string{logging.Connection, logging.Channel, logging.Queue} {
		all = append(all, Row{Key: "log." + category + ".level", Value: mapEntryValue(&o.Categories, category, levelValue), Effect: OnReload, Unset: "the value of `log.default.level`", Example: "warning",
			Text: "Hides the " + category + " records that are less severe than this level."})
	}
	return all
}

func parseSchedule(v string) (logging.Schedule, error) {
	return logging.ParseSchedule(strings.Trim(v, `"`))
}

// levelNone is above every level that is logged.
const levelNone = slog.Level(1000)

// levelValue returns a value for a minimum log level. It maps Erlang's additional levels to the nearest supported
// one.
func levelValue(p *slog.Level) value {
	names := [][]string{{"debug", "=debug"}, {"info", "notice"}, {"warning", "warn"}, {"error", "critical", "alert", "emergency"}, {"none"}}
	levels := []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError, levelNone}
	current, _ := slices.BinarySearch(levels, min(*p, levelNone))
	return parsedValue(p, func(v string) (slog.Level, error) {
		if i := slices.IndexFunc(names, func(synonyms []string) bool { return slices.Contains(synonyms, v) }); i >= 0 {
			return levels[i], nil
		}
		return 0, fmt.Errorf("%q must be debug, info, warning, error or none", v)
	}).printAs(names[current][0])
}

// LogPipes are the outputs of a log that drop lines instead of waiting for their readers.
type LogPipes interface {
	// Dropped returns the number of lines that were dropped.
	Dropped() uint64
	// Flush waits briefly for the readers. The node calls it before it ends the process.
	Flush()
}
