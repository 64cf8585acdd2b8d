package command

import (
	"context"
	"errors"
	"time"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// Resetter restarts the node as a new one. Each method needs a context with a deadline.
type Resetter interface {
	// Reset and Join either finish, or begin a restart that AwaitRestart reports on.
	Reset(ctx context.Context) (api.Restart, error)
	Join(ctx context.Context, target string) (api.Restart, error)
	AwaitRestart(ctx context.Context, node string) (api.Restart, error)
}

const (
	// joinTimeoutSeconds is the default timeout of reset and join_cluster.
	joinTimeoutSeconds = 120
	// processStartTimeout is how long the commands of a clustering script wait for the node's process, which
	// the script may have started just before. rabbitmqctl needs about as long as RabbitMQ to start.
	processStartTimeout = 10 * time.Second
	// restartOption, in a request, asks for the result of the restart that the node with this ID began.
	restartOption = "restart-of"
)

// joinCommands returns the commands with which RabbitMQ's scripts build a cluster, besides stop_app and start_app.
func joinCommands() []Command {
	reset := Command{
		Name: "reset", Group: GroupCompat,
		Help: "Restart a single node without its data",
		Details: "Run stop_app first. The data moves to a directory below previous/ in the data directory.\n" +
			"A member of a larger cluster stays a member and keeps its data, and the command succeeds with a warning. To remove a member, use 'shrink'.",
		NodeScoped: true,
		Do:         newAction(resetTask.reset), WithoutMetadata: true, LongRunning: true,
		Seconds: joinTimeoutSeconds,
		Banner:  bannerf("Resetting %s ...", nodeName),
		Local:   runRestart,
	}
	forceReset := reset
	forceReset.Name, forceReset.Help, forceReset.Details = "force_reset", "Do the same as 'reset'", ""
	forceReset.Banner = bannerf("Forcefully resetting %s ...", nodeName)
	return []Command{reset, forceReset, {
		Name: "join_cluster", Group: GroupCompat, Args: "<node>",
		Help: "Make a single node a member of the cluster of <node>",
		Details: "<node> is rabbit@HOST, or HOST:PORT with the cluster port. Both nodes need the same cluster secret or Erlang cookie. " +
			"The command waits for <node> for half of its timeout.\n" +
			"The node restarts, and its data moves to a directory below previous/ in the data directory. If it is not admitted, it keeps its data. " +
			"It replaces a member of the same name that is down.\n" +
			"On a member of that cluster, the command does nothing. On a member of another cluster, it fails.",
		Examples: []string{"join_cluster rabbit@a"},
		NumArgs:  Count{1, 1}, NodeScoped: true,
		Options: []Option{
			{Name: "disc", Default: false, Help: "Accepted for compatibility"},
			{Name: "ram", Default: false, Help: "Accepted for compatibility: every node stores its data on disk"},
		},
		Do: newAction(resetTask.join), WithoutMetadata: true, LongRunning: true,
		Seconds: joinTimeoutSeconds,
		Banner:  bannerf("Clustering %s with %s", nodeName, bannerArg(0)),
		Local:   runRestart,
	}}
}

// resetTask runs the commands that restart the node as a new one.
type resetTask struct {
	*task
	resetter Resetter
}

func (resetTask) Bind(t *task, n *Node) resetTask { return resetTask{t, n.Resetter} }

func (t resetTask) reset(ctx context.Context) (api.Reply, error) {
	if node := t.Options[restartOption]; node != "" {
		return restartReply(t.resetter.AwaitRestart(ctx, node))
	}
	return restartReply(t.resetter.Reset(ctx))
}

func (t resetTask) join(ctx context.Context) (api.Reply, error) {
	if node := t.Options[restartOption]; node != "" {
		return restartReply(t.resetter.AwaitRestart(ctx, node))
	}
	return restartReply(t.resetter.Join(ctx, t.arg(0)))
}

func restartReply(r api.Restart, err error) (api.Reply, error) {
	reply := api.Reply{Message: r.Message, Warning: r.Warning}
	if r.Node != "" {
		reply.Rows = []api.Row{{restartOption: r.Node}}
	}
	return reply, err
}

// runRestart sends reset or join_cluster, and follows the node through its restart.
func runRestart(ctx context.Context, l *Line) error {
	reply, err := l.sendToStartingNode(ctx)
	if err == nil && len(reply.Rows) == 1 && reply.Rows[0][restartOption] != nil {
		reply, err = l.awaitRestart(ctx, output.Cell(reply.Rows[0][restartOption]))
	}
	if err == nil && reply.Message != "" {
		l.Print.Summaryf("%s", reply.Message)
	}
	return err
}

// awaitRestart asks for the result of a restart until the node is back.
func (l *Line) awaitRestart(ctx context.Context, node string) (reply api.Reply, err error) {
	req := l.buildRequest()
	req.Options[restartOption] = node
	waitErr := Await(ctx, func() error {
		deadline, _ := ctx.Deadline()
		req.Seconds = int(time.Until(deadline).Seconds())
		reply, err = l.Call(ctx, req)
		if client.IsLoginRefusal(err) && l.Nodes.User != "" { // the node's users are gone only if it was replaced
			reply, err = api.Reply{Warning: "the node has restarted without its previous users, and refuses this login. Its log shows where its previous data is."}, nil
		}
		if client.IsLoginRefusal(err) || !client.IsRefusal(err) { // the control secret changes with the restart
			return err
		}
		return nil
	})
	if waitErr != nil {
		return reply, client.Fail(api.ExitUnavailable, "the node did not return from its restart in time, so the result is unknown: check its log, and run the command again")
	}
	if reply.Warning != "" {
		l.warn("%s", reply.Warning)
	}
	return reply, err
}

// sendToStartingNode is like sendToSingleNode, for a node whose process may have only just started.
func (l *Line) sendToStartingNode(ctx context.Context) (api.Reply, error) {
	deadline, _ := ctx.Deadline()
	waitCtx, cancel := context.WithTimeout(ctx, min(processStartTimeout, time.Until(deadline)/2))
	defer cancel()
	startErr := Await(waitCtx, func() error { // sendToSingleNode reports the error
		nodes, err := l.Nodes.Find()
		if err == nil && l.Nodes.LacksCredentials(nodes[0]) {
			return errors.New("the node has not written its control file")
		}
		return l.Nodes.Alive(waitCtx)
	})
	reply, err := l.sendToSingleNode(ctx)
	if err != nil && startErr == nil && l.IsRemote() {
		// A restarting node may close its cluster port before it has replied. The commands can be repeated.
		_ = Await(ctx, func() error {
			if !client.IsRefusal(err) {
				reply, err = l.sendToSingleNode(ctx)
			}
			if client.IsRefusal(err) {
				return nil
			}
			return err
		})
	}
	return reply, err
}
