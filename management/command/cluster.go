package command

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// Members adds and removes nodes. A node is given by its name or its ID.
type Members interface {
	// AllowJoin admits a node without a cluster secret from a host, for an hour.
	AllowJoin(ctx context.Context, host string) error
	// ForgetNode removes a node that is permanently down.
	ForgetNode(ctx context.Context, node string) error
	// Shrink removes a running node, once its replicas have moved to other nodes.
	Shrink(ctx context.Context, node string) error
	// SetReplicaCount changes the number of replicas of every group, and waits until the groups have them.
	SetReplicaCount(ctx context.Context, count int) error
}

// memberTask runs the commands that change the members.
type memberTask struct {
	*task
	members Members
}

func (memberTask) Bind(t *task, n *Node) memberTask { return memberTask{t, n.Members} }

// shrinkTimeoutSeconds is how long replicas may take to move between nodes.
const shrinkTimeoutSeconds = 60 * 60

func clusterCommands() []Command {
	return []Command{
		{
			Name: "status", Group: GroupCluster, NodeScoped: true,
			Help: "Show the cluster's members, Raft groups and queues",
			Details: "The output has four tables: members with their state, Raft groups with their leaders and replicas, the node's memory budget " +
				"by holder, and queues with their message counts. On the node's own machine, these need no login. With a login, the node's resources, plugins and listeners precede them.",
			Examples: []string{"status", "status --memory"},
			Options: []Option{
				{Name: "json", Default: false, Help: "Print JSON; the same as --formatter json"},
				{Name: "queues", Default: QueuesShown, Value: "<n>", Help: "Show at most n queues (default 1000)"},
				{Name: "memory", Default: false, Help: "Show the node's memory use by category instead"},
				{Name: "unit", Value: "bytes|mb|gb", Help: "Unit of the node's memory and disk space (default gb)"},
			},
			Do: newAction(nodeTask.nodeStatus), ReadOnly: true, WhileAwaitingPeers: true,
			Local: printStatus,
		},
		{
			Name: "cluster_status", Group: GroupCluster,
			Help: "Show members, maintenance mode and alarms in rabbitmqctl's format",
			Do:   newAction((*task).clusterStatus), ReadOnly: true, WhileAwaitingPeers: true,
			Local: printClusterStatus,
		},
	}
}

func membershipCommands() []Command {
	return []Command{
		{
			Name: "allow_join", Group: GroupCluster, Args: "<host>",
			Help:     "Allow new nodes on <host> to join during the next hour",
			Details:  "Only a cluster without a cluster secret needs this command.",
			Examples: []string{"allow_join 10.0.0.7"},
			NumArgs:  Count{1, 1},
			Do: newAction(func(t memberTask, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.members.AllowJoin(ctx, t.arg(0))
			}), WithoutMetadata: true,
			Banner: bannerf("Allowing a node on %s to join within the next hour", bannerArg(0)),
		},
		{
			Name: "forget_cluster_node", Group: GroupCluster, Args: "<node>",
			Help:     "Remove a node that is permanently down",
			Details:  "The other nodes rebuild its replicas. To remove a running node, use 'shrink'.",
			Examples: []string{"forget_cluster_node warren@c"},
			NumArgs:  Count{1, 1},
			Do: newAction(func(t memberTask, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.members.ForgetNode(ctx, t.arg(0))
			}),
			Banner: bannerf("Removing node %s from the cluster", bannerArg(0)),
		},
		{
			Name: "shrink", Group: GroupCluster, Args: "<node>",
			Help: "Move a running node's replicas to other nodes, then remove the node",
			Details: "The command returns when the node has been removed. The node then exits. To remove a node that is down, use " +
				"forget_cluster_node.",
			Examples: []string{"shrink warren@e"},
			NumArgs:  Count{1, 1},
			Do: newAction(func(t memberTask, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.members.Shrink(ctx, t.arg(0))
			}),
			Seconds: shrinkTimeoutSeconds, LongRunning: true,
			Banner: bannerf("Moving the replicas of node %s to other nodes, and removing it from the cluster", bannerArg(0)),
		},
		{
			Name: "set_replicas", Group: GroupCluster, Args: "3|5",
			Help: "Change the number of replicas of all durable queues and streams",
			Details: "Three replicas survive the loss of one node, and five survive the loss of two. Clients keep working during the change. " +
				"The command returns when the change is complete; if it is interrupted, the change continues.",
			Examples: []string{"set_replicas 5"},
			NumArgs:  Count{1, 1},
			Do:       newAction(memberTask.setReplicas),
			Seconds:  shrinkTimeoutSeconds, LongRunning: true,
			Banner: bannerf("Changing the number of replicas to %s", bannerArg(0)),
		},
		{
			Name: "set_cluster_name", Group: GroupCluster, Args: "<name>",
			Help:     "Rename the cluster",
			Examples: []string{"set_cluster_name production"},
			NumArgs:  Count{1, 1},
			Do:       newAction((*task).setClusterName),
			Banner:   bannerf("Setting cluster name to %s ...", bannerArg(0)),
		},
	}
}

func (t memberTask) setReplicas(ctx context.Context) (api.Reply, error) {
	count, err := meta.ParseReplicaCount(t.arg(0))
	if err != nil {
		return api.Reply{}, api.Refused(api.ExitData, "the number of replicas %s", err)
	}
	return api.Reply{}, t.members.SetReplicaCount(ctx, count)
}

// printClusterStatus prints the cluster's members in rabbitmqctl's format.
func printClusterStatus(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}
	if len(reply.Rows) != 1 {
		return client.Fail(api.ExitSoftware, "the node's response has no cluster status")
	}
	row := reply.Rows[0]
	formatLines := func(v any) string {
		list, _ := v.([]any)
		var b strings.Builder
		for _, name := range list {
			fmt.Fprintf(&b, "%s\n", output.Cell(name))
		}
		return b.String()
	}
	text := fmt.Sprintf("Basics\n\nCluster name: %s\nCluster id: %s\n\nDisk Nodes\n\n%s\nRunning Nodes\n\n%s\nVersions\n\n%s",
		output.Cell(row["cluster_name"]), output.Cell(row["cluster_id"]), formatLines(row["disk_nodes"]), formatLines(row["running_nodes"]), formatVersions(row))
	states, _ := row["maintenance_status"].(map[string]any)
	text += "\nMaintenance status\n\n"
	for _, name := range slices.Sorted(maps.Keys(states)) {
		text += fmt.Sprintf("Node: %s, status: %s\n", output.Cell(name), output.Cell(states[name]))
	}
	text += "\nAlarms\n\n" + cmp.Or(formatLines(row["alarms"]), "(none)\n") + "\nNetwork Partitions\n\n(none)\n"
	if warnings := formatLines(row["warnings"]); warnings != "" {
		text += "\nWarnings\n\n" + warnings
	}
	l.Print.Show(output.Result{Text: text, JSON: row})
	return nil
}

// setClusterName stores the cluster's name in the same global parameter as RabbitMQ.
func (t *task) setClusterName(ctx context.Context) (api.Reply, error) {
	if name := t.arg(0); name == "" || len(name) > meta.ClusterNameBytesMax {
		return api.Reply{}, api.Refused(api.ExitData, "the name of a cluster must be 1 to %d bytes", meta.ClusterNameBytesMax)
	}
	op, err := meta.SetClusterName(t.arg(0))
	if err != nil {
		return api.Reply{}, err
	}
	return t.commitChange(ctx, op)
}

func (t *task) clusterStatus(ctx context.Context) (api.Reply, error) {
	st, err := t.status.Status(ctx, 0)
	if err != nil {
		return api.Reply{}, err
	}
	warnings := append([]string{}, api.ReplacementWarnings(st.Members)...)
	if len(st.Members) == 0 && st.NotReady != "" {
		warnings = append(warnings, st.NotReady)
	}
	memberNames, running, maintenance := []string{}, []string{}, map[string]string{}
	for _, m := range st.Members {
		memberNames, maintenance[m.Name] = append(memberNames, m.Name), "not under maintenance"
		if m.Resting {
			maintenance[m.Name] = "under maintenance"
		}
		if m.Alive {
			running = append(running, m.Name)
		}
	}
	return api.Reply{Rows: []api.Row{{
		"cluster_name": st.Cluster, "cluster_id": st.ClusterID, "disk_nodes": memberNames, "running_nodes": running,
		"node": st.Node, "version": st.Version, "not_ready": st.NotReady, "maintenance_status": maintenance, "alarms": memberAlarms(&st),
		"versions": memberVersions(&st), "feature_level": st.Level, "feature_level_held": st.LevelHeld,
		"warnings":   warnings,
		"partitions": map[string]any{}, // RabbitMQ lists sides that have diverged, which Raft rules out
	}}}, nil
}
