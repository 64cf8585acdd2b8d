package up

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"warren/internal/process"
	"warren/management/client"
)

// Exit statuses, as in a shell.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignalBase    = 128 // plus the signal's number
)

// command is the program after "--". It shares the standard streams and the process group of `up`, so a
// terminal treats it as if it had been started directly.
type command struct {
	cmd     *exec.Cmd
	signals chan os.Signal
}

// findCommand looks up the program, so that a wrong name fails before a cluster is started. The caller must
// call close.
func findCommand(args []string) (*command, error) {
	if _, err := exec.LookPath(args[0]); err != nil {
		return nil, startError(args[0], err)
	}
	c := &command{cmd: exec.Command(args[0], args[1:]...), signals: make(chan os.Signal, 4)}
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) { // as by nohup
			signal.Notify(c.signals, s)
		}
	}
	return c, nil
}

func (c *command) close() { signal.Stop(c.signals) }

func startError(name string, err error) error {
	status := exitNotExecutable
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		status = exitNotFound
	}
	if cause := errors.Unwrap(err); cause != nil { // without the name
		err = cause
	}
	return &client.Error{Exit: status, Text: fmt.Sprintf("warren: cannot run %q: %v", name, err)}
}

// run runs the command, unless ctx has ended, and returns its exit status as an error. Signals are passed on
// to the command, and the cluster keeps running, because the command may need it to finish. If orphaned is
// closed, the command is killed.
func (c *command) run(ctx context.Context, clusters sites, exe string, orphaned <-chan struct{}, messages io.Writer) error {
	if ctx.Err() != nil || len(c.signals) > 0 {
		status := 1
		select {
		case s := <-c.signals:
			status = exitSignalBase + int(s.(syscall.Signal))
		default:
		}
		return &client.Error{Exit: status, Text: "warren: interrupted before the command was started"}
	}
	a, err := clusters.addresses()
	if err != nil {
		return err
	}
	c.cmd.Env = append(os.Environ(), "AMQP_URL="+a.AMQPURL, "AMQP_URLS="+strings.Join(a.AMQPURLs, ","),
		"WARREN_DATA_DIR="+a.DataDir, "WARREN_BINARY="+exe, "WARREN_NODE=", "RABBITMQ_NODENAME=") // these two would send `warren ctl` to another cluster
	wait, err := clusters[0].StartCommand(c.cmd)
	if err != nil {
		return startError(c.cmd.Args[0], err)
	}
	running, exited := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { c.forwardSignals(running, orphaned) })
	wg.Go(func() { clusters.keepWatching(running, messages) }) // the command may restart the nodes
	err = wait()
	exited()
	wg.Wait()
	return exitStatus(err)
}

func (c *command) forwardSignals(ctx context.Context, orphaned <-chan struct{}) {
	for {
		select {
		case s := <-c.signals:
			if fromKeyboard := (s == os.Interrupt || s == syscall.SIGQUIT) && inForeground(); !fromKeyboard { // otherwise the command has it already
				_ = c.cmd.Process.Signal(s) // it may have just exited
			}
		case <-orphaned:
			process.KillTree(c.cmd.Process.Pid)
			return
		case <-ctx.Done():
			return
		}
	}
}

// exitStatus converts the result of Wait to an error that makes this process exit with the same status.
func exitStatus(err error) error {
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return err
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return &client.Error{Exit: exitSignalBase + int(status.Signal())}
	}
	return &client.Error{Exit: exit.ExitCode()}
}
