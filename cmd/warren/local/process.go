package local

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"warren/internal/process"
)

// Process is one run of a node. A restart replaces it.
type Process struct {
	Node
	cmd     *exec.Cmd
	stdin   io.Closer // see parentVariable
	logPath string
	done    chan struct{} // closed when the process has exited
	err     error         // result of Wait; valid once done is closed

	frozen     atomic.Bool
	expectExit bool // it was told to stop, or killed
	reported   bool // its exit was printed
}

// startProcess starts a node.
func (c *Cluster) startProcess(p Node) (*Process, error) {
	if err := os.MkdirAll(p.DataDir, 0o750); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	n := &Process{Node: p, logPath: filepath.Join(p.DataDir, "warren.log"), done: make(chan struct{})}
	log, err := os.OpenFile(n.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	defer log.Close() // the child has its own descriptor
	fmt.Fprintf(log, "--- %s started by warren up\n", time.Now().Format(time.RFC3339))
	n.cmd = exec.Command(c.exe, p.args...)
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.SysProcAttr = childAttributes(c.temp)
	n.cmd.Env = slices.Concat(p.defaults, slices.DeleteFunc(os.Environ(), isExcludedVariable), []string{parentVariable + "=1"})
	if n.stdin, err = n.cmd.StdinPipe(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	if err := n.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	if c.temp {
		c.cleaner.order(orderKill, n.Pid())
	} else {
		c.cleaner.order(orderResume, n.Pid())
	}
	go func() {
		n.err = n.cmd.Wait()
		c.cleaner.order(orderForget, n.Pid())
		close(n.done)
		select {
		case c.exits <- struct{}{}:
		default:
		}
	}()
	return n, nil
}

// Pid returns the process ID.
func (n *Process) Pid() int { return n.cmd.Process.Pid }

// URL returns the node's HTTP address.
func (n *Process) URL() string { return "http://" + n.http }

func (n *Process) hasExited() bool {
	select {
	case <-n.done:
		return true
	default:
		return false
	}
}

// stop asks the node to stop, and kill kills it. Both are safe after the process has exited.
func (n *Process) stop() {
	n.expectExit = true
	n.stdin.Close()
	if !n.hasExited() {
		_ = process.Resume(n.Pid()) // it may have just exited
		n.frozen.Store(false)
	}
}

func (n *Process) kill() {
	n.expectExit = true
	_ = n.cmd.Process.Kill()
}

func (n *Process) exitDescription() string {
	if n.err == nil {
		return fmt.Sprintf("(pid %d) stopped", n.Pid())
	}
	return fmt.Sprintf("(pid %d) exited (%v)", n.Pid(), n.err)
}

// logTail returns the end of the node's log.
func (n *Process) logTail() string {
	f, err := os.Open(n.logPath)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > logTailBytes {
		if _, err := f.Seek(-logTailBytes, io.SeekEnd); err != nil {
			return err.Error()
		}
	}
	b, err := io.ReadAll(io.LimitReader(f, logTailBytes))
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(b))
}

// isExcludedVariable reports whether an environment variable must not be passed to the nodes, because it is
// meant for an application or for an installed RabbitMQ.
func isExcludedVariable(variable string) bool {
	return strings.HasPrefix(variable, "RABBITMQ_") && !strings.HasPrefix(variable, "RABBITMQ_DEFAULT_")
}
