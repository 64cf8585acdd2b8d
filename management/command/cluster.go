package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client"
	"warren/mq"
)

// Of the queues of a cluster a status names QueuesShown, unless it is asked for more, and
// QueuesShownMax however many it is asked for.
const (
	QueuesShown    = 1000
	QueuesShownMax = 100000
	// shrinkSeconds is how long a node may take to hand over its replicas.
	shrinkSeconds = 60 * 60
)

// cluster are the commands about the cluster as a whole.
func cluster() []Command {
	return []Command{
		{
			Name: "status", Help: "Members, groups with their leaders, queues with their counts; with --memory, who has the node's memory",
			Options: []Option{{Name: "json", Default: false}, {Name: "queues", Default: QueuesShown}, {Name: "memory", Default: false}},
			Do:      (*task).statusOf, Reads: true,
			Local: status,
		},
		{
			Name: "cluster_status", Help: "Who is in the cluster",
			Do: (*task).clusterStatus, Reads: true,
			Local: clusterStatus,
		},
		{
			Name: "allow_join", Args: "<host>", Help: "Let a node on a host join without a cluster secret, within the next hour",
			Takes: Count{1, 1},
			Do: func(t *task, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.node.AllowJoin(ctx, t.arg(0))
			},
			Alone:  true,
			Banner: says("Allowing a node on %s to join within the next hour", arg(0)),
		},
		{
			Name: "forget_cluster_node", Args: "<node>", Help: "Remove a node that is down and will not come back; others get its replicas",
			Takes: Count{1, 1},
			Do: func(t *task, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.node.ForgetNode(ctx, t.arg(0))
			},
			Banner: says("Removing node %s from the cluster", arg(0)),
		},
		{
			Name: "shrink", Args: "<node>", Help: "Move what a node has to others, and remove it from the cluster",
			Takes: Count{1, 1},
			Do: func(t *task, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.node.Shrink(ctx, t.arg(0))
			},
			Seconds: shrinkSeconds, Lasting: true,
			Banner: says("Moving the replicas of node %s to others, and removing it from the cluster", arg(0)),
		},
		{
			Name: "set_cluster_name", Args: "<name>", Help: "Give the cluster another name",
			Takes:  Count{1, 1},
			Do:     (*task).setClusterName,
			Banner: says("Setting cluster name to %s ...", arg(0)),
		},
	}
}

// status shows the cluster as one node sees it.
func status(ctx context.Context, l *Line) error {
	if l.option("memory") == "true" {
		return memory(ctx, l)
	}
	queues, err := strconv.Atoi(l.option("queues"))
	if err != nil {
		return err
	}
	body, err := l.status(ctx, queues)
	if err != nil {
		return err
	}
	if l.option("json") == "true" || l.formatter() == "json" {
		_, err = l.Out.Write(body)
		return err
	}
	var st api.Status
	if err := json.Unmarshal(body, &st); err != nil {
		return fmt.Errorf("read the status: %w", err)
	}
	return printStatus(l.Out, st)
}

// status asks as all commands do. A node tells its own machine without a login, too.
func (l *Line) status(ctx context.Context, queues int) ([]byte, error) {
	if nodes, err := l.Nodes.Find(); err == nil && nodes[0].Secret == "" && l.Nodes.User == "" {
		return l.Nodes.Status(ctx, queues)
	}
	reply, err := l.send(ctx)
	var refused *client.Error
	if errors.As(err, &refused) && refused.Exit == api.ExitUsage { // a node of an older version has no such command
		return l.Nodes.Status(ctx, queues)
	}
	if err != nil {
		return nil, err
	}
	if len(reply.Rows) != 1 {
		return nil, client.Fail(api.ExitSoftware, "the node said nothing of its cluster")
	}
	b, err := json.Marshal(reply.Rows[0])
	return append(b, '\n'), err
}

// clusterStatus shows who is in the cluster, in rabbitmqctl's form.
func clusterStatus(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}
	if len(reply.Rows) != 1 {
		return client.Fail(api.ExitSoftware, "the node said nothing of its cluster")
	}
	row := reply.Rows[0]
	if l.formatter() == "json" {
		return l.printObject(row)
	}
	lines := func(v any) string {
		list, _ := v.([]any)
		var b strings.Builder
		for _, name := range list {
			fmt.Fprintf(&b, "%s\n", cell(name))
		}
		return b.String()
	}
	fmt.Fprintf(l.Out, "Basics\n\nCluster name: %s\nCluster id: %s\n\nDisk Nodes\n\n%s\nRunning Nodes\n\n%s\nVersions\n\n%s: Warren %s\n",
		cell(row["cluster_name"]), cell(row["cluster_id"]), lines(row["disk_nodes"]), lines(row["running_nodes"]), cell(row["node"]), cell(row["version"]))
	return nil
}

// printStatus prints three tables; nodes are shown by name.
func printStatus(out io.Writer, st api.Status) error {
	slices.SortFunc(st.Members, func(a, b api.Member) int { return strings.Compare(a.Name, b.Name) })
	names := make(map[string]string, len(st.Members))
	for _, m := range st.Members {
		names[m.ID] = m.Name
	}
	name := func(id string) string {
		switch {
		case id == "":
			return "-"
		case names[id] != "":
			return names[id]
		}
		return id
	}
	fmt.Fprintf(out, "cluster %s (%s), as %s sees it; warren %s, up %v\n", st.Cluster, st.ClusterID, st.Node,
		st.Version, (time.Duration(st.UptimeMs) * time.Millisecond).Round(time.Second))
	if st.Level > 0 {
		fmt.Fprintf(out, "feature level %d\n", st.Level)
	}
	if st.NotReady != "" {
		fmt.Fprintf(out, "not ready: %s\n", st.NotReady)
	}
	for _, warning := range st.Warnings {
		fmt.Fprintf(out, "warning: %s\n", warning)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nMEMBER\tID\tADDRESS\tSTATE")
	for _, m := range st.Members {
		state := "up"
		switch {
		case !m.Alive:
			state = "down"
		case m.Resting:
			state = "up, in maintenance"
		case m.Via != "":
			state = "up, by way of " + name(m.Via)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", m.Name, m.ID, m.Address, state)
	}
	fmt.Fprintln(w, "\nGROUP\tLEADER\tTERM\tCOMMIT\tAPPLIED\tREPLICAS")
	for _, g := range st.Groups {
		id := strconv.FormatUint(g.ID, 10)
		if g.ID == 0 {
			id = "0 (metadata)"
		}
		replicas := make([]string, len(g.Replicas))
		for i, r := range g.Replicas {
			replicas[i] = name(r)
		}
		slices.Sort(replicas)
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\n", id, name(g.Leader), g.Term, g.CommitIndex, g.AppliedIndex, strings.Join(replicas, " "))
	}
	fmt.Fprintln(w, "\nVHOST\tQUEUE\tKIND\tGROUP\tLEADER\tREADY\tUNACKED\tCONSUMERS")
	for _, q := range st.Queues {
		group := "-"
		if q.Group != 0 {
			group = strconv.FormatUint(q.Group, 10)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", printable(q.VHost), printable(q.Name), kind(q), group, name(q.Leader),
			count(q.Ready), count(q.Unacked), count(q.Consumers))
	}
	if more := st.QueuesTotal - len(st.Queues); more > 0 {
		fmt.Fprintf(w, "... and %d more queues (--queues)\n", more)
	}
	return w.Flush()
}

// printable quotes a name that a client may have made to play with terminals.
func printable(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}

func kind(q api.Queue) string {
	switch {
	case q.Exclusive:
		return "exclusive"
	case q.Durable:
		return "durable"
	}
	return "transient"
}

// count shows a count, or that nobody told it.
func count(n int64) string {
	if n < 0 {
		return "?"
	}
	return strconv.FormatInt(n, 10)
}

// setClusterName names the cluster for all its nodes, which keep the name as the
// global parameter that RabbitMQ keeps it as.
func (t *task) setClusterName(ctx context.Context) (api.Reply, error) {
	if name := t.arg(0); name == "" || len(name) > meta.ClusterNameBytesMax {
		return api.Reply{}, api.Refused(api.ExitData, "the name of a cluster must be 1 to %d bytes", meta.ClusterNameBytesMax)
	}
	op, err := meta.SetClusterName(t.arg(0))
	if err != nil {
		return api.Reply{}, err
	}
	return t.change(ctx, op)
}

func (t *task) clusterStatus(ctx context.Context) (api.Reply, error) {
	st, err := t.node.Status(ctx, 0)
	if err != nil {
		return api.Reply{}, err
	}
	all, running := []string{}, []string{}
	for _, m := range st.Members {
		all = append(all, m.Name)
		if m.Alive {
			running = append(running, m.Name)
		}
	}
	return api.Reply{Rows: []api.Row{{
		"cluster_name": st.Cluster, "cluster_id": st.ClusterID, "disk_nodes": all, "running_nodes": running,
		"node": st.Node, "version": st.Version, "not_ready": st.NotReady,
	}}}, nil
}

// statusOf is the cluster as this node sees it, with the keys that RabbitMQ's status
// has beside ours.
func (t *task) statusOf(ctx context.Context) (api.Reply, error) {
	if t.Options["memory"] != "" {
		return t.memory(), nil
	}
	queues, err := t.number("queues")
	if err != nil {
		return api.Reply{}, err
	}
	if t.Options["queues"] == "" {
		queues = QueuesShown
	}
	st, err := t.node.Status(ctx, min(queues, QueuesShownMax))
	if err != nil {
		return api.Reply{}, err
	}
	row, err := rowOf(st)
	if err != nil {
		return api.Reply{}, err
	}
	vhosts := 0
	for range t.view.VHosts() {
		vhosts++
	}
	set := map[string]string{}
	for _, s := range t.node.Environment() {
		set[s.Key] = s.Value
	}
	alarms := []string{}
	for _, m := range st.Members {
		if m.Alarm != "" {
			alarms = append(alarms, m.Name+": "+m.Alarm)
		}
	}
	for key, value := range map[string]any{
		"rabbitmq_version": mq.RabbitMQVersion, "warren_version": st.Version, "product_name": "Warren", "product_version": st.Version,
		"erlang_version": "", "os": runtime.GOOS + " " + runtime.GOARCH, "pid": os.Getpid(), "uptime": st.UptimeMs / 1000,
		"is_under_maintenance": t.view.InMaintenance(mq.NodeID(st.NodeID)), "active_plugins": []string{}, "alarms": alarms, "data_directory": set["data_dir"],
		"config_files": []string{}, "log_files": []string{}, "listeners": listening(st.Node, set, t.node.OwnFigures().Listeners),
		"totals": map[string]any{"connection_count": t.node.Stats().Connections, "queue_count": st.QueuesTotal, "virtual_host_count": vhosts},
	} {
		row[key] = value
	}
	return api.Reply{Rows: []api.Row{row}}, nil
}

// purposes are RabbitMQ's words for the ports that a node may have beside those that it always has.
var purposes = map[string]string{
	"amqp/ssl": "AMQP 0-9-1 over TLS", "https": "HTTP API over TLS (HTTPS)",
	"http/prometheus": "Prometheus exporter API over HTTP", "https/prometheus": "Prometheus exporter API over TLS (HTTPS)",
}

// listening are the addresses that a node takes connections at.
func listening(node string, set map[string]string, own []api.Listener) []any {
	all := []any{}
	for _, l := range []struct{ key, protocol, purpose string }{
		{"cluster.listen", "clustering", "inter-node and CLI tool communication"},
		{"listeners.tcp.default", "amqp", "AMQP 0-9-1"},
		{"management.tcp.listen", "http", "HTTP API"},
	} {
		for _, address := range strings.Split(set[l.key], ",") {
			at := strings.LastIndex(address, ":")
			if at < 0 {
				continue // none
			}
			all = append(all, map[string]any{
				"node": node, "interface": address[:at], "port": json.Number(address[at+1:]), "protocol": l.protocol, "purpose": l.purpose,
			})
		}
	}
	for _, l := range own {
		if purpose, ok := purposes[l.Protocol]; ok {
			all = append(all, map[string]any{"node": node, "interface": l.Address, "port": l.Port, "protocol": l.Protocol, "purpose": purpose})
		}
	}
	return all
}
