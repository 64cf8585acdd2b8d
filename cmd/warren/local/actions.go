package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"warren/internal/process"
	"warren/node"
)

// actionTimeout limits a request, including the wait for the nodes to become ready.
const actionTimeout = 2 * time.Minute

// action is a subcommand of `warren local`.
type action struct {
	name, help string
	apply      func(*Cluster, context.Context, *Process) error
	revives    bool // the request also waits for the cluster to recover
}

var actions = []action{
	{"kill", "Kill nodes, as in a crash", (*Cluster).killNode, false},
	{"stop", "Stop nodes cleanly, as for maintenance", (*Cluster).stopNode, false},
	{"restart", "Start nodes again with their data and addresses, after stopping those that run", (*Cluster).restartNode, true},
	{"freeze", "Suspend nodes, so that their connections stay open but get no response (not on Windows)", (*Cluster).freezeNode, false},
	{"resume", "Continue frozen nodes", (*Cluster).resumeNode, true},
}

// perform carries out a request, and returns when it has taken effect.
func (c *Cluster) perform(ctx context.Context, q request) error {
	at := slices.IndexFunc(actions, func(a action) bool { return a.name == q.Action })
	if at < 0 {
		return fmt.Errorf("unknown action %q", q.Action)
	}
	for _, name := range q.Nodes {
		if c.indexOf(name) < 0 {
			return fmt.Errorf("unknown node %q: the nodes are node1 to node%d", name, len(c.Nodes))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	for _, name := range q.Nodes {
		if err := actions[at].apply(c, ctx, c.Nodes[c.indexOf(name)]); err != nil {
			return fmt.Errorf("cannot %s %s: %w", q.Action, name, err)
		}
	}
	if actions[at].revives {
		return c.awaitRecovery(ctx)
	}
	return nil
}

func (c *Cluster) indexOf(name string) int {
	return slices.IndexFunc(c.Nodes, func(n *Process) bool { return n.Name == name })
}

// awaitRecovery waits until the active nodes are ready. If they are no majority they cannot become ready, and
// it only waits until they respond.
func (c *Cluster) awaitRecovery(ctx context.Context) error {
	active := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Process) bool { return (n.hasExited() && n.expectExit) || n.reported || n.frozen.Load() })
	return await(ctx, active, io.Discard, func(reason error) bool {
		return hasStarted(reason) || !errors.Is(reason, errNoResponse) && len(active) <= len(c.Nodes)/2
	})
}

func (c *Cluster) killNode(_ context.Context, n *Process) error {
	n.kill()
	<-n.done
	return nil
}

func (c *Cluster) stopNode(ctx context.Context, n *Process) error {
	n.stop()
	select {
	case <-n.done:
		return nil
	case <-ctx.Done():
		return errors.New("it is still running: use \"warren local kill\"")
	}
}

func (c *Cluster) restartNode(ctx context.Context, n *Process) error {
	if err := c.stopNode(ctx, n); err != nil {
		return err
	}
	if node.InUse(n.DataDir) {
		return fmt.Errorf("a process that \"warren up\" did not start is using %s: stop it first", n.DataDir)
	}
	next, err := c.startProcess(n.Node)
	if err != nil {
		return err
	}
	c.nodesMu.Lock()
	defer c.nodesMu.Unlock()
	c.Nodes[c.indexOf(n.Name)] = next
	return nil
}

var errNotRunning = errors.New("it is not running: use \"warren local restart\"")

func (c *Cluster) freezeNode(ctx context.Context, n *Process) error {
	if n.hasExited() {
		return errNotRunning
	}
	err := process.Freeze(ctx, n.Pid())
	n.frozen.Store(err == nil)
	return err
}

func (c *Cluster) resumeNode(_ context.Context, n *Process) error {
	if n.hasExited() {
		return errNotRunning
	}
	n.frozen.Store(false)
	return process.Resume(n.Pid())
}
