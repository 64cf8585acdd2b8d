package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"warren/internal/textfile"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// startupCommands returns the commands that scripts call when they start a node.
func startupCommands() []Command {
	return []Command{
		{
			Name: "ping", Group: GroupChecks,
			Help:       "Check that the node's process responds",
			NodeScoped: true,
			Local:      ping,
		},
		{
			Name: "await_startup", Group: GroupNode, NodeScoped: true,
			Help:    "Wait until the node is ready to serve clients",
			Details: "A node in maintenance mode or in a standby cluster is also considered started.",
			Seconds: startupTimeoutSeconds,
			Local:   awaitStartup,
		},
		{
			Name: "wait", Group: GroupNode, NodeScoped: true, Args: "[<pidfile>]",
			Help: "Wait until the node with a given process ID is ready",
			Details: "Give either <pidfile> or --pid. The command fails if that process is not running. " +
				"A node writes a pid file only if it is started as rabbitmq-server, either in the container image or with RABBITMQ_PID_FILE set. " +
				"If <pidfile> does not exist, the command still succeeds once the node is ready.",
			Examples: []string{"wait /var/run/rabbitmq/pid", "wait --pid 1"},
			NumArgs:  Count{0, 1},
			Options:  []Option{{Name: "pid", Letter: "P", Value: "<pid>", Help: "Process ID of the node"}},
			Local:    waitForProcessReady,
		},
		{
			Name: "await_online_nodes", Group: GroupCluster, Args: "<count>",
			Help:     "Wait until at least <count> members are up",
			Examples: []string{"await_online_nodes 3"},
			NumArgs:  Count{1, 1},
			Seconds:  startupTimeoutSeconds,
			Banner:   bannerf("Will wait for at least %s nodes to join the cluster of %s.", bannerArg(0), nodeName),
			Local:    awaitOnlineNodes,
		},
		{
			Name: "version", Group: GroupCompat,
			Help:    "Print the RabbitMQ version that this tool is compatible with",
			Details: "For Warren's own version, run 'warren version'.",
			Local: func(_ context.Context, l *Line) error {
				l.Print.Show(output.Result{Text: api.RabbitMQVersion + "\n", JSON: api.Row{"result": "ok", "value": api.Row{"version": api.RabbitMQVersion}}})
				return nil
			},
		},
	}
}

// waitForProcessReady implements the wait command. It takes a process ID from a pid file or from --pid,
// returns when the node is ready, and fails if that process has exited. Scripts pass the path of RabbitMQ's
// default pid file, which a Warren node does not write, so only readiness is checked while the file is
// missing.
func waitForProcessReady(ctx context.Context, l *Line) error {
	pidOption := l.option("pid")
	if (len(l.Args) == 1) == (pidOption != "") {
		return client.Fail(api.ExitUsage, "Give either a pid file or --pid")
	}
	tick := time.NewTicker(startupPollInterval)
	defer tick.Stop()
	for {
		pid, err := strconv.Atoi(pidOption)
		if pidOption == "" {
			pid, err = readPID(l.Args[0]) // the node may not have written it yet
		} else if err != nil || pid <= 0 {
			return client.Fail(api.ExitUsage, "--pid must be a process ID")
		}
		if err == nil {
			if !processExists(pid) {
				return client.Fail(api.ExitSoftware, "Error: process is not running.")
			}
			return awaitStartup(ctx, l)
		}
		if _, statErr := os.Stat(l.Args[0]); errors.Is(statErr, os.ErrNotExist) && l.checkStarted(ctx) == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return err
		}
	}
}

func processExists(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer p.Release()
	// Signal 0 only tests for existence. An error other than "no such process" means that the process belongs
	// to another user.
	err = p.Signal(syscall.Signal(0))
	return !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH)
}

func ping(ctx context.Context, l *Line) error {
	if err := l.Nodes.Alive(ctx); err != nil {
		return err
	}
	l.Print.Message("Ping succeeded")
	return nil
}

const (
	// The poll interval and default timeout of await_startup.
	startupPollInterval   = 200 * time.Millisecond
	startupTimeoutSeconds = 300
)

// checkStarted fails unless the node is in service, passive or in maintenance mode. Maintenance mode counts as started,
// because an upgrade waits for the start before it runs revive.
func (l *Line) checkStarted(ctx context.Context) error {
	err := l.Nodes.Ready(ctx)
	switch api.ReadinessOf(err) {
	case api.CodeMaintenance, api.CodePassive, api.CodeHealthierNodes:
		return nil
	}
	return err
}

func awaitStartup(ctx context.Context, l *Line) error {
	err := Await(ctx, func() error { return l.checkStarted(ctx) })
	if err != nil && context.Cause(ctx) == context.DeadlineExceeded {
		return client.Fail(api.ExitUnavailable, "the node was not ready in time: %s", strings.TrimPrefix(err.Error(), "Error:\n"))
	}
	return err
}

func awaitOnlineNodes(ctx context.Context, l *Line) error {
	count, err := strconv.Atoi(l.Args[0])
	if err != nil || count < 1 {
		return client.Fail(api.ExitUsage, "the number of nodes must be a positive integer, not '%s'", l.Args[0])
	}
	return Await(ctx, func() error {
		s, err := l.FetchNodeStatus(ctx)
		if err == nil && len(s.Running()) < count {
			return client.Fail(api.ExitSoftware, "Error: timed out while waiting. Not enough nodes joined %s's cluster: %d of %d are up.", s.Node, len(s.Running()), count)
		}
		return err
	})
}

func stopCommands() []Command {
	return []Command{
		{
			Name: "stop", Group: GroupNode, Args: "[<pidfile>]",
			Help: "Stop a node gracefully",
			Details: "Before it exits, the node transfers leadership of its Raft groups to other nodes. The command waits until a local node has stopped, " +
				"or until the process in <pidfile> has exited.",
			Examples: []string{"stop", "--node node2 stop --idempotent"},
			NumArgs:  Count{0, 1}, NodeScoped: true,
			Options: []Option{{Name: "idempotent", Default: false, Help: "Succeed if the node is already stopped"}},
			Do:      newAction(nodeTask.beginShutdown), NumSentArgs: &Count{}, WithoutMetadata: true,
			Seconds: stopTimeoutSeconds,
			Banner: func(l *Line) string {
				if len(l.Args) == 1 {
					return fmt.Sprintf("Stopping and halting %s (will monitor pid file %s) ...", nodeName(l), l.Args[0])
				}
				return fmt.Sprintf("Stopping and halting %s ...", nodeName(l))
			},
			Local: stopNode,
		},
		{
			Name: "shutdown", Group: GroupNode,
			Help:       "Stop a node gracefully and wait until its process exits",
			Details:    "For a node on another machine, the command waits until the cluster port has closed. If --node is an HTTP address, add --no-wait.",
			NodeScoped: true,
			Options: []Option{
				{Name: "wait", Default: false, Help: "Wait until the process exits (default)"},
				{Name: "no-wait", Default: false, Help: "Return without waiting"},
			},
			Do: newAction(nodeTask.beginShutdown), WithoutMetadata: true,
			Seconds: stopTimeoutSeconds,
			Local:   shutDownNode,
		},
		{
			Name: "stop_app", Group: GroupCompat,
			Help: "Close a node's client connections and refuse new ones",
			Details: "The node reports itself as not ready until you run start_app or restart it. Unlike in RabbitMQ, it keeps replicating and leading its " +
				"Raft groups. To prepare a node for maintenance, use 'drain'.",
			NodeScoped: true,
			Do: newAction(func(t nodeTask, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.maintenance.SetAppStopped(ctx, true)
			}), WithoutMetadata: true,
			Banner: bannerf("Stopping rabbit application on %s ...", nodeName),
			Local: func(ctx context.Context, l *Line) error {
				_, err := l.sendToStartingNode(ctx)
				return err
			},
		},
		{
			Name: "start_app", Group: GroupCompat,
			Help:       "Undo stop_app and wait until the node is ready",
			NodeScoped: true,
			Do: newAction(func(t nodeTask, ctx context.Context) (api.Reply, error) {
				return api.Reply{}, t.maintenance.SetAppStopped(ctx, false)
			}), WithoutMetadata: true,
			Seconds: startupTimeoutSeconds,
			Banner:  bannerf("Starting %s ...", nodeName),
			Local:   startApp,
		},
	}
}

const (
	// exitPollInterval is the interval at which a stopping process is checked.
	exitPollInterval = 100 * time.Millisecond
	// exitTimeout is how long a node's process may take to exit after it has deleted its control file.
	exitTimeout     = 3 * time.Second
	pidFileBytesMax = 4 << 10
	// stopTimeoutSeconds is the default timeout for stopping a node.
	stopTimeoutSeconds = 120
)

// stopNode stops a node. With a pid file, it waits for that process to exit.
func stopNode(ctx context.Context, l *Line) error {
	pid, pidErr := 0, error(nil)
	if len(l.Args) == 1 {
		pid, pidErr = readPID(l.Args[0])
		l.Args = nil
	}
	nodes, _ := l.Nodes.Find() // sendToSingleNode reports the error
	reply, err := l.sendToSingleNode(ctx)
	var cliErr *client.Error
	if l.option("idempotent") == "true" && errors.As(err, &cliErr) && cliErr.Down {
		name := nodeName(l)
		l.Print.Message(strings.ToUpper(name[:1]) + name[1:] + " is no longer running")
		return nil
	}
	if err == nil {
		err = pidErr
	}
	switch {
	case err != nil:
		return err
	case pid != 0:
		return awaitExit(ctx, pid)
	case len(nodes) == 1 && nodes[0].Secret != "" && len(reply.Rows) == 1:
		pid, _ = strconv.Atoi(output.Cell(reply.Rows[0]["pid"])) // 0 is not awaited
		return l.awaitLocalStop(ctx, nodes[0], pid)
	}
	return nil
}

// awaitLocalStop waits until a local node has released its data directory and ports, because scripts start it
// again at once. The node deletes its control file shortly before it exits. The wait for the exit itself is
// limited, since a process that its parent has not reaped seems to exist.
func (l *Line) awaitLocalStop(ctx context.Context, node client.Node, pid int) error {
	if pid <= 1 || pid == os.Getpid() { // the exit of a container's first process would kill this command
		return nil
	}
	err := Await(ctx, func() error {
		if nodes, _ := l.Nodes.Find(); slices.Contains(nodes, node) && processExists(pid) {
			return client.Fail(api.ExitUnavailable, "the node did not stop in time: check its log, or increase --timeout")
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	_ = awaitExit(ctx, pid)
	return err
}

// shutDownNode stops a node and waits for its process to exit.
func shutDownNode(ctx context.Context, l *Line) error {
	wait := l.option("no-wait") == "false"
	if wait && l.IsRemote() {
		return l.shutDownRemoteNode(ctx)
	}
	if nodes, err := l.Nodes.Find(); err == nil && wait && nodes[0].Secret == "" && l.Nodes.User != "" {
		return client.Fail(api.ExitUsage, "This command can only --wait for shutdown of local nodes but node %s seems to be remote.\nPass --no-wait to shut node %s down without waiting.", nodes[0].URL, nodes[0].URL)
	}
	reply, err := l.sendToSingleNode(ctx)
	if err != nil || !wait {
		return err
	}
	if len(reply.Rows) != 1 {
		return client.Fail(api.ExitSoftware, "the node's response has no process ID")
	}
	name, number := output.Cell(reply.Rows[0]["node"]), output.Cell(reply.Rows[0]["pid"])
	pid, err := strconv.Atoi(number)
	if err != nil || pid <= 0 {
		return client.Fail(api.ExitSoftware, "the node reported an invalid process ID: %s", number)
	}
	l.Print.Infof("Shutting down Warren node %s running at PID %d\nWaiting for PID %d to terminate", name, pid, pid)
	if err := awaitExit(ctx, pid); err != nil {
		return err
	}
	l.Print.Infof("Warren node %s running at PID %d successfully shut down", name, pid)
	return nil
}

// shutDownRemoteNode stops a node whose process is not visible, and waits until it has closed its cluster port.
func (l *Line) shutDownRemoteNode(ctx context.Context) error {
	if _, err := l.send(ctx); err != nil {
		return err
	}
	return Await(ctx, func() error {
		failure, ok := errors.AsType[*client.Error](l.Nodes.Alive(ctx))
		if ok && failure.Down {
			return nil
		}
		return client.Fail(api.ExitUnavailable, "the node did not stop in time: check its log, or increase --timeout")
	})
}

func startApp(ctx context.Context, l *Line) error {
	if _, err := l.sendToStartingNode(ctx); err != nil {
		return err
	}
	return awaitStartup(ctx, l)
}

// sendToSingleNode sends the command, and fails if the target node is ambiguous.
func (l *Line) sendToSingleNode(ctx context.Context) (reply api.Reply, err error) {
	nodes, err := l.Nodes.Find()
	if err != nil {
		return reply, err
	}
	if len(nodes) > 1 {
		names := make([]string, len(nodes))
		for i, n := range nodes {
			names[i] = n.Name
		}
		return reply, client.Fail(api.ExitUsage, "there are several nodes in %s: select one of %s with --node", l.Nodes.DataDir, strings.Join(names, ", "))
	}
	return l.send(ctx)
}

// readPID reads the process ID at the start of a file.
func readPID(path string) (int, error) {
	b, err := textfile.Read(path, pidFileBytesMax)
	if err != nil {
		return 0, client.Fail(api.ExitUnavailable, "could not read pid from file %s. Error: %v", path, err)
	}
	fields := strings.Fields(string(b))
	if len(fields) > 0 {
		if pid, err := strconv.Atoi(fields[0]); err == nil && pid > 0 {
			return pid, nil
		}
	}
	return 0, client.Fail(api.ExitUnavailable, "could not read pid from file %s. File contents: %s", path, output.Printable(string(b)))
}

func awaitExit(ctx context.Context, pid int) error {
	tick := time.NewTicker(exitPollInterval)
	defer tick.Stop()
	for {
		if !processExists(pid) {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return client.Fail(api.ExitUnavailable, "process %d did not exit in time: check its log, or increase --timeout", pid)
		}
	}
}

// beginShutdown starts the node's shutdown. The HTTP server stops last, so the reply is still sent. The reply contains
// the process ID, so that the caller can wait for the process to exit.
func (t nodeTask) beginShutdown(context.Context) (api.Reply, error) {
	t.process.Stop()
	return api.Reply{Rows: []api.Row{{"node": t.status.Stats().Node, "pid": os.Getpid()}}}, nil
}
