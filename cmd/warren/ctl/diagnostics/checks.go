package diagnostics

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/management/command/output"
)

// readinessChecks returns the checks that pass if the node is ready.
func readinessChecks() []command.Command {
	return []command.Command{
		{
			Name: "check_running", Group: command.GroupChecks,
			Help: "Check that the node is ready to serve clients",
			Details: "The check fails if, for example, the node cannot reach a majority or has not caught up since its start. " +
				"A new node that waits for its peers passes, so that they can be started after it. To wait for the cluster, use await_startup.",
			Local: readinessCheck(runningFormat),
		},
		{
			Name: "node_health_check", Group: command.GroupChecks,
			Help:  "Same as check_running",
			Local: readinessCheck("Health check passed on node %s"),
		},
		{
			Name: "check_virtual_hosts", Group: command.GroupChecks,
			Help:  "Same as check_running: a ready node serves all vhosts",
			Local: readinessCheck("Node %s reported all vhosts as running"),
		},
		{
			Name: "check_if_new_quorum_queue_replicas_have_finished_initial_sync", Group: command.GroupChecks,
			Help:  "Check that the node's replicas have caught up",
			Local: withStatus(checkCaughtUp),
		},
	}
}

// stateCommands returns the commands that print a state and succeed regardless of it.
func stateCommands() []command.Command {
	return []command.Command{
		{
			Name: "is_running", Group: command.GroupDiagnostics,
			Help:    "Print whether the node is ready to serve clients",
			Details: "As in RabbitMQ, the exit code is 0 whenever the node responds. In probes, use check_running.",
			Local:   withStatus(showIsRunning),
		},
		{
			Name: "is_booting", Group: command.GroupDiagnostics,
			Help:    "Print whether the node is still starting",
			Details: "As in RabbitMQ, the exit code is 0 whenever the node responds. In probes, use check_running.",
			Local:   withStatus(showIsBooting),
		},
		{
			Name: "alarms", Group: command.GroupDiagnostics,
			Help:    "List the memory and disk alarms of all nodes",
			Details: "As in RabbitMQ, the exit code is 0 whenever the node responds. In probes, use check_alarms.",
			Local:   withStatus(showAlarms),
		},
	}
}

// clusterChecks returns the checks of alarms, metadata and membership.
func clusterChecks() []command.Command {
	return []command.Command{
		{
			Name: "check_alarms", Group: command.GroupChecks,
			Help:    "Check that no node has a memory or disk alarm",
			Details: "The check also fails while a full disk blocks the publishers of the largest queues.",
			Local:   checkAlarms(false),
		},
		{
			Name: "check_local_alarms", Group: command.GroupChecks,
			Help:  "Check that this node has no memory or disk alarm",
			Local: checkAlarms(true),
		},
		{
			Name: "check_if_metadata_store_is_initialized", Group: command.GroupChecks,
			Help:  "Check that the node has the cluster's metadata",
			Local: checkMetadata(false),
		},
		{
			Name: "check_if_metadata_store_is_initialized_with_data", Group: command.GroupChecks,
			Help:  "Check that the node's metadata contains at least one vhost",
			Local: checkMetadata(true),
		},
		{
			Name: "has_reached_target_cluster_size", Group: command.GroupChecks,
			Help:    "Check that all members are up",
			Details: "The check also fails if the number of running nodes is below the cluster.bootstrap_expect setting.",
			Local:   checkClusterSize,
		},
	}
}

const runningFormat = "Warren on node %s is fully booted and running"

const awaitsPeersFormat = "Warren on node %s is fully booted and running, and waits for its peers: %s"

// readinessCheck returns a check that passes if the node is ready, or if an ordered start-up must proceed to
// its peers. format receives the node's name.
func readinessCheck(format string) func(context.Context, *command.Line) error {
	return withStatus(func(l *command.Line, s *command.NodeStatus) error {
		if s.Readiness() == api.CodeAwaitingPeers {
			l.Print.Summaryf(awaitsPeersFormat, s.Node, s.NotReady)
			return nil
		}
		if s.NotReady != "" {
			return client.Fail(api.ExitUnavailable, "%s does not serve clients: %s", s.Node, s.NotReady)
		}
		l.Print.Summaryf(format, s.Node)
		return nil
	})
}

func checkCaughtUp(l *command.Line, s *command.NodeStatus) error {
	reason := cmp.Or(s.NotReady, s.Behind)
	if reason != "" {
		return client.Fail(api.ExitUnavailable, "%s has not caught up: %s", s.Node, reason)
	}
	l.Print.Summaryf("Node %s reported no queues with promotable replicas", s.Node)
	return nil
}

func showBool(l *command.Line, result bool, text string) {
	l.Print.Show(output.Result{Text: text + "\n", JSON: api.Row{"result": result, "message": text}})
}

func showIsRunning(l *command.Line, s *command.NodeStatus) error {
	if s.Readiness() == api.CodeAwaitingPeers {
		showBool(l, true, fmt.Sprintf(awaitsPeersFormat, s.Node, s.NotReady))
		return nil
	}
	text := fmt.Sprintf(runningFormat, s.Node)
	if s.NotReady != "" {
		text = fmt.Sprintf("Warren on node %s is not running or has not fully booted yet: %s", s.Node, s.NotReady)
	}
	showBool(l, s.NotReady == "", text)
	return nil
}

func showIsBooting(l *command.Line, s *command.NodeStatus) error {
	text := fmt.Sprintf("Warren on node %s is fully booted (check with is_running), stopped or has not started booting yet", s.Node)
	code := s.Readiness()
	booting := code != "" && code != api.CodeAppStopped && code != api.CodeAwaitingPeers
	if booting {
		text = fmt.Sprintf("Warren on node %s is booting: %s", s.Node, s.NotReady)
	}
	showBool(l, booting, text)
	return nil
}

func showAlarms(l *command.Line, s *command.NodeStatus) error {
	local, global := []string{}, []string{}
	for _, m := range s.Members {
		text := "Memory alarm on node " + m.Name
		if m.AlarmResource() == "disk" {
			text = "Free disk space alarm on node " + m.Name
		}
		switch {
		case m.Alarm == "" && m.BlocksQueues:
			global = append(global, "Low disk space on node "+m.Name+" blocks the largest queues")
		case m.Alarm == "":
		case m.ID == s.NodeID:
			local = append(local, text)
		default:
			global = append(global, text)
		}
	}
	if len(local)+len(global) == 0 {
		l.Print.Show(output.Result{
			Text: fmt.Sprintf("Node %s reported no alarms, local or clusterwide\n", s.Node),
			JSON: api.Row{"result": "ok", "node": s.Node, "alarms": local},
		})
		return nil
	}
	l.Print.Show(output.Result{
		Text: strings.Join(append(local, global...), "\n") + "\n",
		JSON: api.Row{"result": "ok", "local": local, "global": global, "message": fmt.Sprintf("Node %s reported alarms", s.Node)},
	})
	return nil
}

func checkAlarms(localOnly bool) func(context.Context, *command.Line) error {
	return withStatus(func(l *command.Line, s *command.NodeStatus) error {
		var alarms []string
		for _, m := range s.Members {
			if alarm := m.CheckedAlarm(s.NodeID, localOnly); alarm != "" {
				alarms = append(alarms, m.Name+": "+alarm)
			}
		}
		if len(alarms) > 0 {
			return client.Fail(api.ExitUnavailable, "%s", strings.Join(alarms, "\n"))
		}
		l.Print.Summaryf("Node %s reported no alarms", s.Node)
		return nil
	})
}

// checkMetadata returns a check that passes if the node has the cluster's metadata. It lists the vhosts,
// which a node refuses to do until it has metadata.
func checkMetadata(withData bool) func(context.Context, *command.Line) error {
	return func(ctx context.Context, l *command.Line) error {
		vhosts, err := l.VHosts(ctx)
		if err != nil {
			return err
		}
		if withData && len(vhosts) == 0 {
			return client.Fail(api.ExitUnavailable, "The metadata contains no vhost")
		}
		l.Print.Summaryf("Metadata store has completed its initialization")
		return nil
	}
}

func checkClusterSize(ctx context.Context, l *command.Line) error {
	s, err := l.FetchNodeStatus(ctx)
	if err != nil {
		return err
	}
	text, err := fetchSetting(ctx, l, "cluster.bootstrap_expect")
	if err != nil {
		return err
	}
	expected, _ := strconv.Atoi(text) // 0 if the key is not set
	if up, target := len(s.Running()), max(expected, len(s.Members), 1); up < target {
		return client.Fail(api.ExitUnavailable, "Target cluster size has not been reached on node %s: %d of %d nodes are up", s.Node, up, target)
	}
	l.Print.Summaryf("Target cluster size has been reached on node %s", s.Node)
	return nil
}
