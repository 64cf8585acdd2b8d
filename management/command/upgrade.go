package command

import (
	"context"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// Maintenance takes this node out of service and back.
type Maintenance interface {
	// Drain enters maintenance mode, in which the node leads nothing and has no clients, and
	// returns when the node can be stopped. Revive leaves that mode.
	Drain(ctx context.Context) error
	Revive(ctx context.Context) error
	// DrainUntilRestart is like Drain, but a restart also ends the mode, unless the node was drained before.
	DrainUntilRestart(ctx context.Context) (lasts bool, err error)
	// UnmovedQueues returns how many transient queues a drained node has not been able to move yet.
	UnmovedQueues() int
	// SetAppStopped closes and refuses client connections, or accepts them again. The node
	// continues to replicate and to lead.
	SetAppStopped(ctx context.Context, stopped bool) error
	AppStopped() bool
}

// upgradeCommands returns the commands that upgrade hooks call. Those that Warren does not need succeed with
// a message, because a failing hook stops a rollout.
func upgradeCommands() []Command {
	return []Command{
		{
			Name: "await_online_quorum_plus_one", Group: GroupCluster,
			Help: "Wait until the node can stop without any queue losing its majority",
			Details: "Run this command before you stop each node in a rolling restart or upgrade.\n" +
				"In a Kubernetes pod, the wait also ends when the Service that " + headlessServiceVariable + " names is deleted. That Service must publish pods that are not ready.",
			NodeScoped: true,
			Local:      awaitQuorumPlusOne,
		},
		{
			Name: "check_if_node_is_quorum_critical", Group: GroupChecks,
			Help:       "Check that the node can stop without any queue losing its majority",
			NodeScoped: true,
			Do:         newAction(nodeTask.listCriticalGroups), ReadOnly: true, WithoutMetadata: true,
			Local: checkQuorumCritical,
		},
		{
			Name: "drain", Group: GroupNode,
			Help: "Put the node into maintenance mode",
			Details: "The node transfers leadership of its Raft groups to other nodes, closes its client " +
				"ports and connections, and moves the transient queues that clients of other nodes use. The command returns when the node can " +
				"be stopped. Use 'revive' to leave maintenance mode.\n" +
				"The mode lasts across restarts. With --until-restart, or as 'rabbitmq-upgrade drain', a restart ends it, unless the node was already drained without that option.",
			Options:    []Option{{Name: untilRestartOption, Default: false, Help: "Leave maintenance mode at the node's next start"}},
			Examples:   []string{"drain --until-restart"},
			Local:      drainNode,
			NodeScoped: true,
			Do:         newAction(nodeTask.drain),
			Seconds:    stopTimeoutSeconds, LongRunning: true,
			Banner: bannerf("Will put %s into maintenance mode. The node will no longer serve any client traffic!", nodeName),
		},
		{
			Name: "revive", Group: GroupNode,
			Help:       "Take the node out of maintenance mode",
			NodeScoped: true,
			Do: newAction(func(t nodeTask, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.maintenance.Revive(ctx)
			}),
			Banner: bannerf("Will revive %s from maintenance mode", nodeName),
		},
		{
			Name: "post_upgrade", Group: GroupCompat,
			Help:  "Do nothing: leaders are balanced automatically",
			Local: printOnly("Nothing to do: leaders are balanced across the nodes automatically."),
		},
		{
			Name: "rebalance", Group: GroupCluster, Args: "[all]",
			Help:     "Spread queues evenly over the Raft groups, in the background",
			Details:  "Queues move one at a time while clients use them. Leaders are balanced across nodes automatically.",
			Examples: []string{"rebalance all"},
			NumArgs:  Count{0, 1},
			Options:  PatternOptions(),
			Do:       newAction(queueTask.rebalance),
			Done:     bannerf("Rebalancing has started, and continues in the background."),
		},
	}
}

const untilRestartOption = "until-restart"

func (t nodeTask) drain(ctx context.Context) (r api.Reply, err error) {
	if t.Milliseconds > 0 { // the wait for transient queues must end while the client still takes a reply
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(t.Milliseconds)*time.Millisecond*9/10)
		defer cancel()
	}

	if t.Options[untilRestartOption] == "true" {
		var lasts bool
		lasts, err = t.maintenance.DrainUntilRestart(ctx)
		r.Rows = []api.Row{{"lasts": lasts}}
	} else {
		err = t.maintenance.Drain(ctx)
	}

	// This is no error, because a failing hook would stop a rollout for queues that promise no durability.
	if unmoved := t.maintenance.UnmovedQueues(); err == nil && unmoved > 0 {
		r.Warning = formatCount(uint64(unmoved), "transient queue") + " could not be moved yet, and a stop may lose the messages. " +
			"Repeat the command to wait for the moves. If they fail again, check the other nodes for alarms."
	}
	return r, err
}

func drainNode(ctx context.Context, l *Line) error {
	if l.Program == "rabbitmq-upgrade" && !l.Explicit[untilRestartOption] { // hooks for RabbitMQ never call revive
		l.Options[untilRestartOption], l.Explicit[untilRestartOption] = "true", true
	}
	reply, err := l.send(ctx)
	switch {
	case err != nil || !l.Switch(untilRestartOption):
		return err
	case len(reply.Rows) == 0:
		l.warn("the node's version keeps maintenance mode across restarts. Run 'revive' after the restart.")
	case reply.Rows[0]["lasts"] == true:
		l.warn("the node was already in a maintenance mode that lasts across restarts. Run 'revive' to end it.")
	}
	return nil
}

// PatternOptions are the filters of rabbitmq-queues. Only the pattern that selects everything is supported.
func PatternOptions() []Option {
	const help = "Accepted for compatibility; the pattern must be '.*'"
	return []Option{
		{Name: "vhost-pattern", OneOf: ".*", Value: "<pattern>", Help: help},
		{Name: "queue-pattern", OneOf: ".*", Value: "<pattern>", Help: help},
	}
}

func (t queueTask) rebalance(ctx context.Context) (api.Reply, error) {
	return api.Reply{}, t.queues.Rebalance(ctx)
}

// printOnly returns a command implementation that only prints a message.
func printOnly(message string) func(context.Context, *Line) error {
	return func(_ context.Context, l *Line) error {
		l.Print.Message(message)
		return nil
	}
}

// listCriticalGroups returns the groups that lose their majority if this node stops. There are none before the cluster
// is initialized.
func (t nodeTask) listCriticalGroups(ctx context.Context) (api.Reply, error) {
	groups, err := t.status.Critical(ctx)
	return api.Reply{Rows: []api.Row{{"node": t.status.Stats().Node, "groups": groups}}}, err
}

func awaitQuorumPlusOne(ctx context.Context, l *Line) error {
	service := ownHeadlessService()
	return Await(ctx, func() error {
		err := checkQuorumCritical(ctx, l)
		if err != nil && service.isDeleted(ctx) {
			l.Print.Summaryf("The cluster's Service was deleted, so its stopped nodes do not return")
			return nil
		}
		return err
	})
}

func checkQuorumCritical(ctx context.Context, l *Line) error {
	reply, err := l.Call(ctx, &api.Request{Verb: "check_if_node_is_quorum_critical", VHost: l.vhost()})
	if err != nil {
		return err
	}
	if len(reply.Rows) != 1 {
		return client.Fail(api.ExitSoftware, "the node's response has no result of the check")
	}
	name, groups := output.Cell(reply.Rows[0]["node"]), strings.Trim(output.Cell(reply.Rows[0]["groups"]), "[]")
	if groups != "" {
		return client.Fail(api.ExitUnavailable, "the queues of these Raft groups lose their majority if %s stops: %s", name, groups)
	}
	l.Print.Summaryf("Node %s is not critical: no queue loses its majority if it stops", name)
	return nil
}
