package command

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"strconv"
	"strings"

	"warren/internal/typed"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// Process controls this node's process.
type Process interface {
	// Stop starts the shutdown, as a signal does. It does not wait, and is idempotent.
	Stop()
	// Environment returns the effective configuration, sorted and without secrets.
	Environment() []api.Setting
	SetLogLevel(level slog.Level) error
	// ReloadCertificates reads the TLS files again. After an error the old ones stay in use.
	ReloadCertificates() error
	// ConfigFiles returns the files that the configuration was read from.
	ConfigFiles() []string
	Plugins() api.Plugins
	// ApplyPlugins starts and stops plugins as the list on disk says. After an error nothing has changed.
	ApplyPlugins() error
}

// Alarms changes the thresholds at which publishers are blocked, until the node stops.
type Alarms interface {
	// SetMemoryHighWatermark sets the memory threshold to bytes or, if bytes is 0, to the given fraction of
	// the memory.
	SetMemoryHighWatermark(fraction float64, bytes uint64) error
	// SetDiskFreeLimit sets the free disk space threshold; 0 selects the default.
	SetDiskFreeLimit(bytes uint64)
}

// nodeTask runs the commands for the node that receives them.
type nodeTask struct {
	*task
	process     Process
	alarms      Alarms
	maintenance Maintenance
}

func (nodeTask) Bind(t *task, n *Node) nodeTask {
	return nodeTask{t, n.Process, n.Alarms, n.Maintenance}
}

func nodeCommands() []Command {
	return []Command{
		{
			Name: "set_log_level", Group: GroupNode, Args: "<level>",
			Help:     "Set the node's log level until the next restart",
			Details:  "<level> is debug, info, warning, error or none. RabbitMQ's other levels are mapped to the nearest of these.",
			Examples: []string{"set_log_level debug"},
			NumArgs:  Count{1, 1}, NodeScoped: true,
			AuditArgs: true,
			Do:        newAction(nodeTask.setLogLevel), WithoutMetadata: true,
			Banner: bannerf(`Setting log level to "%s" ...`, bannerArg(0)),
		},
		{
			Name: "reload_tls", Group: GroupNode,
			Help: "Reload the node's TLS certificates, keys and CAs",
			Details: "A node also detects changed files within 30 seconds. Open connections are not affected. If the new files are invalid, the " +
				"node keeps using the previous ones.",
			NodeScoped: true,
			Do:         newAction(nodeTask.reloadTLS), WithoutMetadata: true,
			Banner: bannerf("Reloading certificates on %s ...", nodeName),
		},
		{
			Name: "reload_plugins", Group: GroupNode,
			Help: "Start and stop plugins as the node's enabled_plugins file says",
			Details: "rabbitmq-plugins runs this command after it has changed the file. The ports are those that a restart would open. " +
				"Closing a port closes its connections.",
			NodeScoped: true,
			Do:         newAction(nodeTask.reloadPlugins), WithoutMetadata: true,
			Banner: bannerf("Reloading plugins on %s ...", nodeName),
		},
		{
			Name: "list_plugins", Group: GroupNode,
			Help:       "List the plugins that are active on the node",
			NodeScoped: true,
			Do:         newAction(nodeTask.listPlugins), WithoutMetadata: true,
			Columns: []Term{{"name", "Plugin name"}},
			Banner:  bannerf("Listing the active plugins of %s ...", nodeName),
		},
		{
			Name: "force_gc", Group: GroupNode,
			Help:       "Run garbage collection and return free memory to the system",
			NodeScoped: true,
			Do:         newAction(nodeTask.collectGarbage), ReadOnly: true, WithoutMetadata: true,
			Banner: bannerf("Collecting garbage on %s ...", nodeName),
		},
		{
			Name: "environment", Group: GroupDiagnostics, NodeScoped: true,
			Help:    "Show the node's effective configuration",
			Details: "The output has the format of a configuration file. Secrets are left out.",
			Do:      newAction(nodeTask.listSettings), ReadOnly: true,
			Banner: bannerf("Application environment of %s ...", nodeName),
			Local:  printEnvironment,
		},
		{
			Name: "report", Group: GroupDiagnostics, NodeScoped: true,
			Help: "Print a full report for troubleshooting",
			Details: "The report has the status, the configuration, connections, channels, and each vhost's queues, exchanges, bindings, " +
				"permissions, policies and parameters.",
			Examples:  []string{"report > report.txt"},
			Formatter: "report",
			Banner:    bannerf("Reporting server status of %s ...", nodeName),
			Local:     printReport,
		},
	}
}

// thresholdCommands returns the commands that set the limits at which a node blocks publishers.
func thresholdCommands() []Command {
	return []Command{
		{
			Name: "set_vm_memory_high_watermark", Group: GroupNode, Args: "<fraction> | absolute <size>",
			Help: "Set the memory limit of the node until it restarts",
			Details: "Publishers are blocked while the node uses more memory than the limit. <fraction> is a share of the available memory, from 0 " +
				"to 1.",
			Examples: []string{"set_vm_memory_high_watermark 0.6", "set_vm_memory_high_watermark absolute 2GiB"},
			NumArgs:  Count{1, 2}, NodeScoped: true,
			AuditArgs: true,
			Do:        newAction(nodeTask.setMemoryHighWatermark), WithoutMajority: true,
			Banner: bannerf("Setting memory threshold on %s to %s ...", nodeName, func(l *Line) string { return strings.Join(l.Args, " ") }),
			Done:   understoodSizeArg(1),
		},
		{
			Name: "set_disk_free_limit", Group: GroupNode, Args: "<size>",
			Help:     "Set the minimum free disk space of the node until it restarts",
			Details:  "Publishers are blocked while free disk space is below <size>.",
			Examples: []string{"set_disk_free_limit 5GB"},
			NumArgs:  Count{1, 1}, NodeScoped: true,
			AuditArgs: true,
			Do:        newAction(nodeTask.setDiskFreeLimit), WithoutMajority: true,
			Banner: bannerf("Setting disk free limit on %s to %s bytes ...", nodeName, bannerArg(0)),
			Done:   understoodSizeArg(0),
		},
	}
}

func (t nodeTask) reloadTLS(context.Context) (api.Reply, error) {
	if err := t.process.ReloadCertificates(); err != nil {
		return api.Reply{}, api.Refused(api.ExitData, "the reload failed for some files, and their previous contents remain in use: %s", err)
	}
	return api.Reply{}, nil
}

func (t nodeTask) listPlugins(context.Context) (api.Reply, error) {
	state := t.process.Plugins()
	reply := api.Reply{Plugins: &state}
	for _, name := range state.Active {
		reply.Rows = append(reply.Rows, api.Row{"name": name})
	}
	return reply, nil
}

func (t nodeTask) reloadPlugins(context.Context) (api.Reply, error) {
	if err := t.process.ApplyPlugins(); err != nil {
		return api.Reply{}, api.Refused(api.ExitSoftware, "no plugin was started or stopped: %s", err)
	}
	return api.Reply{}, nil
}

func (t nodeTask) collectGarbage(context.Context) (api.Reply, error) {
	debug.FreeOSMemory()
	return api.Reply{}, nil
}

// setLogLevel sets the node's log level. RabbitMQ's additional levels map to the nearest one.
func (t nodeTask) setLogLevel(context.Context) (api.Reply, error) {
	level, ok := map[string]slog.Level{
		"debug": slog.LevelDebug, "info": slog.LevelInfo, "notice": slog.LevelWarn, "warning": slog.LevelWarn,
		"error": slog.LevelError, "critical": slog.LevelError, "alert": slog.LevelError, "emergency": slog.LevelError,
		"none": math.MaxInt32,
	}[t.arg(0)]
	if !ok {
		return api.Reply{}, api.Refused(api.ExitUsage, "level %s is not supported. Try one of debug, info, warning, error, none", t.arg(0))
	}
	return api.Reply{}, t.process.SetLogLevel(level)
}

// setMemoryHighWatermark implements set_vm_memory_high_watermark: a fraction of the memory, or "absolute" and a size.
func (t nodeTask) setMemoryHighWatermark(context.Context) (api.Reply, error) {
	if t.arg(0) == "absolute" {
		bytes, err := parseThreshold(t.arg(1), 1)
		if err != nil {
			return api.Reply{}, err
		}
		return api.Reply{}, t.alarms.SetMemoryHighWatermark(0, bytes)
	}
	fraction, err := strconv.ParseFloat(t.arg(0), 64)
	if err != nil || len(t.Args) > 1 || !(fraction >= 0 && fraction <= 1) {
		return api.Reply{}, api.Refused(api.ExitUsage, "The threshold should be an integer or a float between 0 and 1, or 'absolute' and a size")
	}
	return api.Reply{}, t.alarms.SetMemoryHighWatermark(fraction, 0)
}

func (t nodeTask) setDiskFreeLimit(context.Context) (api.Reply, error) {
	bytes, err := parseThreshold(t.arg(0), 0)
	if err != nil {
		return api.Reply{}, err
	}
	t.alarms.SetDiskFreeLimit(bytes)
	return api.Reply{}, nil
}

func parseThreshold(text string, least int64) (uint64, error) {
	bytes, err := typed.Bytes.Parse(text)
	switch {
	case typed.IsAmbiguous(err):
		return 0, api.Refused(api.ExitData, "%v", err)
	case err != nil || bytes < least:
		return 0, api.Refused(api.ExitData, "'%s' is not a size in bytes, like 2147483648, 2GiB or 2GB", text)
	}
	return uint64(bytes), nil
}

// printEnvironment prints a node's effective configuration in the format of a configuration file.
func printEnvironment(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}
	if len(reply.Rows) == 0 {
		return client.Fail(api.ExitSoftware, "the node's response has no configuration")
	}
	var text strings.Builder
	valuesByKey := map[string]any{}
	for _, r := range reply.Rows {
		valuesByKey[output.Cell(r["key"])] = r["value"]
		fmt.Fprintln(&text, api.Setting{Key: output.Cell(r["key"]), Value: output.Cell(r["value"])})
	}
	l.Print.Show(output.Result{Text: text.String(), JSON: valuesByKey, Columns: []string{"key", "value"}, Rows: reply.Rows})
	return nil
}

func (t nodeTask) listSettings(context.Context) (r api.Reply, err error) {
	for _, s := range t.process.Environment() {
		r.Rows = append(r.Rows, api.Row{"key": s.Key, "value": s.Value})
	}
	return r, nil
}
