package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const (
	stopTimeout         = 30 * time.Second       // nodes that have not stopped by then are killed
	readyPoll           = 50 * time.Millisecond  // interval between readiness probes
	readyReportInterval = 5 * time.Second        // interval between "Waiting for" messages
	probeTimeout        = 1 * time.Second        // per probe
	probeBodyBytes      = 4 << 10                // limit on a probe's response
	logTailBytes        = 2 << 10                // shown for a node that failed to start
	nodesMax            = 32                     // practical limit for one machine
	signalDebounce      = 500 * time.Millisecond // a shell may send the first signal twice
)

// Cluster is a set of nodes that run as processes on this machine. It is not safe for concurrent use.
type Cluster struct {
	Nodes  []*Process
	exited chan *Process // buffered for every node
}

// Start starts the nodes with the binary exe. If one fails to start, it stops those already started and
// reports that to out.
func Start(nodes []Node, exe string, out io.Writer) (*Cluster, error) {
	c := &Cluster{exited: make(chan *Process, len(nodes))}
	for _, n := range nodes {
		p, err := startProcess(n, exe, c.exited)
		if err != nil {
			return nil, errors.Join(err, c.Stop(out))
		}
		c.Nodes = append(c.Nodes, p)
	}
	return c, nil
}

// AwaitReady waits until every node is ready or ctx ends. It fails if a node exits first.
func (c *Cluster) AwaitReady(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	waiting := c.Nodes
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	lastReport := time.Now()
	for len(waiting) > 0 {
		reason := probeReadiness(ctx, waiting[0])
		if reason == "" {
			waiting = waiting[1:]
			continue
		}
		if time.Since(lastReport) > readyReportInterval {
			fmt.Fprintf(out, "Waiting for %s: %s\n", waiting[0].Name, reason)
			lastReport = time.Now()
		}
		select {
		case n := <-c.exited:
			n.exited = true
			return fmt.Errorf("%s %s before the cluster was ready. Last lines of %s:\n%s", n.Name, n.exitDescription(), n.logPath, n.logTail())
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
	return nil
}

// probeReadiness returns the reason why a node is not ready, or "" if it is.
func probeReadiness(ctx context.Context, n *Process) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+"/readyz", nil)
	if err != nil {
		return err.Error()
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "no response yet"
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, probeBodyBytes))
	if resp.StatusCode == http.StatusOK && err == nil {
		return ""
	}
	var status struct{ Reason string }
	if json.Unmarshal(body, &status) == nil && status.Reason != "" {
		return status.Reason
	}
	return strings.TrimSpace(string(body))
}

// Watch reports nodes that exit until ctx ends, and then stops the remaining nodes.
func (c *Cluster) Watch(ctx context.Context, out io.Writer) error {
	running := len(c.Nodes)
	for {
		select {
		case n := <-c.exited:
			n.exited = true
			running--
			fmt.Fprintf(out, "%s %s. Its log is %s. Restart it with:\n  %s\n", n.Name, n.exitDescription(), n.logPath, n.commandLine())
			if running == 0 {
				return errors.New("all nodes have exited")
			}
		case <-ctx.Done():
			fmt.Fprintln(out, "\nStopping all nodes. Press Ctrl-C again to kill them.")
			return c.Stop(out)
		}
	}
}

// Stop asks every running node to stop. It kills the remaining nodes after stopTimeout or on a second signal.
func (c *Cluster) Stop(out io.Writer) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	stopStart := time.Now()
	running := 0
	for _, n := range c.Nodes {
		if !n.exited {
			running++
			n.stop()
		}
	}
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	var killErr error
	kill := func(reason string) {
		killErr = fmt.Errorf("killed the remaining nodes: %s", reason)
		for _, n := range c.Nodes {
			if !n.exited {
				n.kill()
			}
		}
	}
	for running > 0 {
		select {
		case n := <-c.exited:
			n.exited = true
			running--
			fmt.Fprintf(out, "%s %s\n", n.Name, n.exitDescription())
		case <-signals:
			if time.Since(stopStart) > signalDebounce {
				kill("received a second signal")
			}
		case <-timeout.C:
			kill(fmt.Sprintf("they did not stop within %v", stopTimeout))
		}
	}
	return killErr
}
