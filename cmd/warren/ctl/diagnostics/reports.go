package diagnostics

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"warren/management/api"
	"warren/management/command"
	"warren/management/command/output"
)

// reportCommands returns the commands that describe one node.
func reportCommands() []command.Command {
	return []command.Command{
		{
			Name: "server_version", Group: command.GroupCompat,
			Help:  "Print the RabbitMQ version that the node is compatible with",
			Local: withStatus(serverVersion),
		},
		{
			Name: "memory_breakdown", Group: command.GroupDiagnostics,
			Help:    "Show the node's memory use by category",
			Details: "The categories differ from RabbitMQ's. They are the same as in 'status --memory'.",
			Options: []command.Option{{Name: "unit", Value: "bytes|mb|gb", Help: "Unit of the sizes (default gb)"}},
			Local:   memoryBreakdown,
		},
		{
			Name: "log_location", Group: command.GroupDiagnostics,
			Help:  "Print the path of the node's log file",
			Local: logLocation,
		},
	}
}

func serverVersion(l *command.Line, _ *command.NodeStatus) error {
	l.Print.Show(output.Result{Text: api.RabbitMQVersion + "\n", JSON: api.Row{"result": "ok", "value": api.RabbitMQVersion}})
	return nil
}

func memoryBreakdown(ctx context.Context, l *command.Line) error {
	size, err := command.SizeFormatter(l.Options["unit"])
	if err != nil {
		return err
	}
	rows, err := l.MemoryOwners(ctx)
	if err != nil {
		return err
	}
	bytesOf := func(r api.Row) float64 {
		n, _ := strconv.ParseFloat(output.Cell(r["bytes"]), 64) // the node always sends a number
		return n
	}
	slices.SortStableFunc(rows, func(a, b api.Row) int { return cmp.Compare(bytesOf(b), bytesOf(a)) })
	total := 0.0
	for _, r := range rows {
		total += bytesOf(r)
	}
	text, byOwner := "", api.Row{}
	for _, r := range rows {
		owner, percent := output.Cell(r["owner"]), math.Round(bytesOf(r)/max(total, 1)*1e4)/100
		r["percentage"], byOwner[owner] = percent, api.Row{"bytes": r["bytes"], "percentage": percent}
		text += fmt.Sprintf("%s: %s (%v%%)\n", owner, size(bytesOf(r)), percent)
	}
	l.Print.Show(output.Result{Text: text, JSON: byOwner, Columns: []string{"owner", "bytes", "percentage"}, Rows: rows})
	return nil
}

// fetchSetting returns the value that a key of the configuration has on the node, or "".
func fetchSetting(ctx context.Context, l *command.Line, key string) (string, error) {
	rows, err := l.List(ctx, "environment", l.Options["vhost"])
	for _, r := range rows {
		if r["key"] == key {
			return output.Cell(r["value"]), nil
		}
	}
	return "", err
}

func logLocation(ctx context.Context, l *command.Line) error {
	path, err := fetchSetting(ctx, l, "log.file")
	if err != nil {
		return err
	}
	if path == "" || path == "false" {
		path = "<stderr>"
	}
	l.Print.Message(path)
	return nil
}
