package command

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"warren/management/api"
	"warren/management/client"
	"warren/management/column"
	"warren/management/command/output"
	"warren/management/diagnosis"
)

// Status reports the state of the node and its cluster.
type Status interface {
	// Stats and OwnFigures describe this node, and do not block.
	Stats() api.Stats
	OwnFigures() api.NodeInfo
	// Status returns this node's view of the cluster, with at most maxQueues queues. It may query other nodes
	// until ctx ends, and leaves the counts of those that do not respond unknown.
	Status(ctx context.Context, maxQueues int) (api.Status, error)
	// Critical returns the groups that lose their majority if this node stops. It queries the other nodes.
	Critical(ctx context.Context) ([]uint64, error)
}

// The default and maximum number of queues in a status.
const (
	QueuesShown    = 1000
	QueuesShownMax = 100000
)

func printStatus(ctx context.Context, l *Line) error {
	if l.Switch("memory") {
		return printMemory(ctx, l)
	}
	queues, err := strconv.Atoi(l.option("queues"))
	if err != nil {
		return err
	}
	body, err := l.fetchStatus(ctx, queues)
	if err != nil {
		return err
	}
	var st api.Status
	if err := json.Unmarshal(body, &st); err != nil {
		return fmt.Errorf("read the status: %w", err)
	}
	sections, err := rabbitMQSections(body, l.option("unit"))
	if err != nil {
		return err
	}
	if sections != "" && !l.Print.IsQuiet() {
		sections = "\nStatus of node " + st.Node + " ...\n" + sections // Puppet reads the node's name from this line
	}
	var text strings.Builder
	if err := output.Status(&text, st, sections); err != nil {
		return err
	}
	diagnosis.PrintSpace(&text, st.Space, output.Printable)
	l.Print.Show(output.Result{Text: text.String(), JSON: json.RawMessage(body)})
	return nil
}

// fetchStatus returns the status as JSON. Without credentials it uses the endpoint that local clients can
// read without a login.
func (l *Line) fetchStatus(ctx context.Context, queues int) ([]byte, error) {
	if nodes, err := l.Nodes.Find(); err == nil && l.Nodes.LacksCredentials(nodes[0]) {
		return l.Nodes.Status(ctx, queues)
	}
	reply, err := l.Call(ctx, &api.Request{Verb: "status", VHost: l.vhost(), Options: map[string]string{"queues": strconv.Itoa(queues)}})
	if err != nil {
		return nil, err
	}
	if len(reply.Rows) != 1 {
		return nil, client.Fail(api.ExitSoftware, "the node's response has no cluster status")
	}
	return json.Marshal(reply.Rows[0])
}

// NodeStatus is the status of a node without its queues.
type NodeStatus struct {
	api.Status
	Listeners []Listener `json:"listeners"` // nil without a login
}

// Listener is an address at which a node accepts connections.
type Listener struct {
	Interface, Protocol, Purpose string
	Port                         int
	Certificates                 []api.Certificate
}

// FetchNodeStatus returns the node's view of the cluster.
func (l *Line) FetchNodeStatus(ctx context.Context) (*NodeStatus, error) {
	b, err := l.fetchStatus(ctx, 0)
	if err != nil {
		return nil, err
	}
	s := &NodeStatus{}
	return s, json.Unmarshal(b, s)
}

// Member returns the member that an operator's name refers to, or nil.
func (s *NodeStatus) Member(name string) *api.Member {
	name = api.ResolveNode(name, s.Members, s.NodeID)
	if at := slices.IndexFunc(s.Members, func(m api.Member) bool { return m.Name == name }); at >= 0 {
		return &s.Members[at]
	}
	return nil
}

// Running returns the names of the members that are up.
func (s *NodeStatus) Running() (names []string) {
	for _, m := range s.Members {
		if m.Alive {
			names = append(names, m.Name)
		}
	}
	return names
}

// nodeStatus returns this node's view of the cluster, with the additional keys of RabbitMQ's status.
func (t nodeTask) nodeStatus(ctx context.Context) (api.Reply, error) {
	if t.Options["memory"] != "" {
		return t.memoryUsage(), nil
	}
	queues, err := t.intOption("queues")
	if err != nil {
		return api.Reply{}, err
	}
	if t.Options["queues"] == "" {
		queues = QueuesShown
	}
	st, err := t.status.Status(ctx, min(queues, QueuesShownMax))
	if err != nil {
		return api.Reply{}, err
	}
	if t.maintenance.AppStopped() {
		st.NotReady, st.NotReadyCode = api.AppStopped, api.CodeAppStopped
	}
	row := column.Fields(st)
	maps.Copy(row, t.rabbitMQStatus(&st))
	return api.Reply{Rows: []api.Row{row}}, nil
}

// memoryUsage implements status --memory: one row per component.
func (t nodeTask) memoryUsage() (reply api.Reply) {
	f := t.status.OwnFigures()
	for _, o := range f.MemoryOwners() {
		reply.Rows = append(reply.Rows, api.Row{"owner": o.Name, "bytes": o.Bytes, "what": o.What})
	}
	return reply
}

// MemoryOwners fetches the node's memory use by component. The rows have the columns owner, bytes and what.
func (l *Line) MemoryOwners(ctx context.Context) ([]api.Row, error) {
	reply, err := l.Call(ctx, &api.Request{Verb: "status", VHost: l.vhost(), Options: map[string]string{"memory": "true"}})
	if err == nil && (len(reply.Rows) == 0 || reply.Rows[0]["owner"] == nil) {
		err = client.Fail(api.ExitUnavailable, "the node's version does not support --memory: upgrade it, or use /metrics/memory-breakdown")
	}
	return reply.Rows, err
}

func printMemory(ctx context.Context, l *Line) error {
	rows, err := l.MemoryOwners(ctx)
	if err != nil {
		return err
	}
	var text strings.Builder
	w, total := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0), 0.0
	fmt.Fprintf(w, "CATEGORY\t%8s  DESCRIPTION\n", "MiB")
	for _, row := range rows {
		bytes, err := strconv.ParseFloat(output.Cell(row["bytes"]), 64)
		if err != nil {
			return fmt.Errorf("read the node's memory: %w", err)
		}
		total += bytes
		fmt.Fprintf(w, "%s\t%8.1f  %s\n", output.Cell(row["owner"]), bytes/(1<<20), output.Cell(row["what"]))
	}
	fmt.Fprintf(w, "total\t%8.1f\n", total/(1<<20))
	err = w.Flush()
	l.Print.Show(output.Result{Text: text.String(), Columns: []string{"owner", "bytes", "what"}, Rows: rows})
	return err
}
