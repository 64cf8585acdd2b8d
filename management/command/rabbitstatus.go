package command

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
	"warren/mq"
)

// rabbitMQStatus returns the fields of RabbitMQ's status.
func (t nodeTask) rabbitMQStatus(st *api.Status) api.Row {
	vhosts := 0
	for range t.view.VHosts() {
		vhosts++
	}
	settings, tags := map[string]string{}, [][2]string{}
	for _, s := range t.process.Environment() {
		settings[s.Key] = s.Value
		if name, ok := strings.CutPrefix(s.Key, "node_tags."); ok {
			tags = append(tags, [2]string{name, s.Value})
		}
	}
	f, plugins := t.status.OwnFigures(), t.process.Plugins()
	memory := api.Row{"strategy": "rss", "total": api.Row{"rss": f.Memory, "allocated": f.Runtime.Allocated}}
	for _, o := range f.MemoryOwners() {
		memory[o.Name] = o.Bytes
	}
	watermark := api.Row{"absolute": f.MemoryLimit}
	if fraction, err := strconv.ParseFloat(settings["vm_memory_high_watermark.relative"], 64); err == nil && settings["vm_memory_high_watermark.absolute"] == "" {
		watermark = api.Row{"relative": fraction}
	}
	row := api.Row{
		"rabbitmq_version": mq.RabbitMQVersion, "warren_version": st.Version, "product_name": "Warren", "product_version": st.Version,
		"erlang_version": "", "os": runtime.GOOS + " " + runtime.GOARCH, "pid": os.Getpid(), "uptime": st.UptimeMs / 1000,
		"is_under_maintenance": t.view.InMaintenance(mq.NodeID(st.NodeID)), "alarms": memberAlarms(st), "tags": tags,
		"active_plugins": plugins.Active, "enabled_plugin_file": plugins.File,
		"data_directory": settings["data_dir"], "raft_data_directory": settings["data_dir"],
		"config_files": append([]string{}, t.process.ConfigFiles()...), "log_files": append([]string{}, f.LogFiles...),
		"listeners": listenerRows(st.Node, settings["cluster.listen"], f.Listeners),
		"totals":    api.Row{"connection_count": t.status.Stats().Connections, "queue_count": st.QueuesTotal, "virtual_host_count": vhosts},
		"processes": api.Row{"used": f.Goroutines}, "memory": memory, "disk_free": f.DiskFree, "disk_free_limit": f.DiskLimit,
		"vm_memory_calculation_strategy": "rss", "vm_memory_high_watermark_setting": watermark, "vm_memory_high_watermark_limit": f.MemoryLimit,
	}
	if f.Scheduler != nil {
		row["run_queue"] = f.Scheduler.Runnable
	}
	return row
}

func memberAlarms(st *api.Status) []string {
	alarms := []string{}
	for _, m := range st.Members {
		if alarm := m.CheckedAlarm(st.NodeID, false); alarm != "" {
			alarms = append(alarms, m.Name+": "+alarm)
		}
	}
	return alarms
}

// listenerPurposes are RabbitMQ's descriptions of the listeners.
var listenerPurposes = map[string]string{
	"clustering": "inter-node and CLI tool communication", "amqp": "AMQP 0-9-1 and AMQP 1.0", "amqp/ssl": "AMQP 0-9-1 and AMQP 1.0 over TLS",
	"http": "HTTP API", "https": "HTTP API over TLS (HTTPS)",
	"http/prometheus": "Prometheus exporter API over HTTP", "https/prometheus": "Prometheus exporter API over TLS (HTTPS)",
	"stomp": "STOMP", "stomp/ssl": "STOMP over TLS", "stream": "stream", "stream/ssl": "stream/ssl",
	"http/web-stomp": "STOMP over WebSocket", "https/web-stomp": "STOMP over WebSocket and TLS (HTTPS)",
	"mqtt": "MQTT", "mqtt/ssl": "MQTT over TLS", "http/web-mqtt": "MQTT over WebSocket", "https/web-mqtt": "MQTT over WebSocket and TLS (HTTPS)",
	"http/web-amqp": "AMQP 0-9-1 and AMQP 1.0 over WebSocket", "https/web-amqp": "AMQP 0-9-1 and AMQP 1.0 over WebSocket and TLS (HTTPS)",
}

// listenerRows returns the addresses on which a node accepts connections, starting with the cluster port.
func listenerRows(node, clusterListen string, listeners []api.Listener) []api.Row {
	rows := []api.Row{}
	for _, l := range listeners {
		at := len(rows)
		if l.Protocol == "clustering" { // the list has the advertised address
			host, port, _ := net.SplitHostPort(clusterListen)
			number, _ := strconv.Atoi(port)
			at, l.Address, l.Port = 0, cmp.Or(host, "::"), cmp.Or(number, l.Port)
		}
		if strings.Contains(l.Address, ":") {
			l.Address = "[" + l.Address + "]"
		}
		rows = slices.Insert(rows, at, api.Row{
			"node": node, "interface": l.Address, "port": l.Port, "protocol": l.Protocol, "purpose": listenerPurposes[l.Protocol],
			"certificates": append([]api.Certificate{}, l.Certificates...),
		})
	}
	return rows
}

// String formats a listener as RabbitMQ does.
func (l Listener) String() string {
	return fmt.Sprintf("Interface: %s, port: %d, protocol: %s, purpose: %s", l.Interface, l.Port, l.Protocol, l.Purpose)
}

// SizeFormatter returns a function that formats bytes in a unit of --unit; "" selects gb.
func SizeFormatter(unit string) (func(bytes float64) string, error) {
	unit = cmp.Or(unit, "gb")
	size := map[string]float64{
		"bytes": 1, "kb": 1e3, "kilobytes": 1e3, "mb": 1e6, "megabytes": 1e6, "gb": 1e9, "gigabytes": 1e9, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30,
	}[strings.ToLower(unit)]
	if size == 0 {
		return nil, client.Fail(api.ExitUsage, "unit '%s' is not supported. Please use one of: bytes, mb, mib, gb, gib", unit)
	}
	return func(bytes float64) string {
		return strconv.FormatFloat(math.Round(bytes/size*1e4)/1e4, 'f', -1, 64) + " " + unit
	}, nil
}

// pluginsPerLine keeps the list of plugins short on a terminal.
const pluginsPerLine = 4

// rabbitMQSections returns the lines of RabbitMQ's status that scripts search for. It returns "" for a status
// without a login.
func rabbitMQSections(body []byte, unit string) (string, error) {
	size, err := SizeFormatter(unit)
	if err != nil {
		return "", err
	}
	var s struct {
		Node, OS    string
		PID, Uptime int64
		Maintenance bool     `json:"is_under_maintenance"`
		PluginFile  string   `json:"enabled_plugin_file"`
		Plugins     []string `json:"active_plugins"`
		DataDir     string   `json:"data_directory"`
		ConfigFiles []string `json:"config_files"`
		LogFiles    []string `json:"log_files"`
		Alarms      []string
		Memory      *struct{ Total struct{ RSS float64 } }
		MemoryLimit float64                     `json:"vm_memory_high_watermark_limit"`
		Watermark   struct{ Relative *float64 } `json:"vm_memory_high_watermark_setting"`
		DiskFree    float64                     `json:"disk_free"`
		DiskLimit   float64                     `json:"disk_free_limit"`
		Totals      map[string]int64
		Listeners   []Listener
	}
	if err := json.Unmarshal(body, &s); err != nil {
		return "", fmt.Errorf("read the status: %w", err)
	}
	var text strings.Builder
	line := func(format string, args ...any) { fmt.Fprintln(&text, output.Printable(fmt.Sprintf(format, args...))) }
	list := func(items []string) string { return cmp.Or(strings.Join(items, ", "), "(none)") }
	if s.Memory != nil {
		watermark := size(s.MemoryLimit)
		if s.Watermark.Relative != nil {
			watermark = fmt.Sprintf("%v of available memory", *s.Watermark.Relative)
		}
		line("")
		line("Node name: %s", s.Node)
		line("OS PID: %d", s.PID)
		line("OS: %s", s.OS)
		line("Uptime (seconds): %d", s.Uptime)
		line("Is under maintenance?: %t", s.Maintenance)
		line("Node data directory: %s", s.DataDir)
		line("Config files: %s", list(s.ConfigFiles))
		line("Log file(s): %s", list(s.LogFiles))
		line("Alarms: %s", list(s.Alarms))
		line("Total memory used: %s", size(s.Memory.Total.RSS))
		line("Memory high watermark setting: %s, computed to: %s", watermark, size(s.MemoryLimit))
		line("Low free disk space watermark: %s", size(s.DiskLimit))
		line("Free disk space: %s", size(s.DiskFree))
		line("Connection count: %d", s.Totals["connection_count"])
		line("Queue count: %d", s.Totals["queue_count"])
		line("Virtual host count: %d", s.Totals["virtual_host_count"])
		line("Enabled plugin file: %s", cmp.Or(s.PluginFile, "(none)"))
		line("Enabled plugins:")
		for names := range slices.Chunk(s.Plugins, pluginsPerLine) {
			line(" * %s", strings.Join(names, " * "))
		}
	}
	if len(s.Listeners) > 0 {
		text.WriteString("\nListeners\n")
	}
	for _, l := range s.Listeners {
		line("%s", l)
	}
	return text.String(), nil
}
