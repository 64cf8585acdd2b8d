package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"warren/management/api"
)

const (
	stopTimeout         = 30 * time.Second       // nodes that have not stopped by then are killed
	readyPoll           = 10 * time.Millisecond  // interval between readiness probes
	readyReportInterval = 5 * time.Second        // interval between "Waiting for" messages
	probeTimeout        = 1 * time.Second        // per probe
	probeBodyBytes      = 4 << 10                // limit on a probe's response
	logTailBytes        = 2 << 10                // shown for a node that failed to start
	nodesMax            = 32                     // practical limit for one machine
	signalDebounce      = 500 * time.Millisecond // a shell may send the first signal twice
)

// Cluster is a set of nodes that run as processes on this machine. Only StartCommand and its
// result may be called concurrently with other methods.
type Cluster struct {
	Nodes []*Process
	Dir   string // contains a directory for each node
	TLS   *TLS   // nil for none

	nodesMu sync.Mutex // held to replace an element of Nodes, and by status to read them
	exe     string
	temp    bool
	claims  []io.Closer // see claimPorts
	cleaner *cleaner
	control *controlServer
	exits   chan struct{} // cap 1: a node has exited
}

// Start starts a cluster with the binary exe. The caller must call Stop.
func Start(o Options, exe string) (*Cluster, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	c := &Cluster{exe: exe, temp: o.Temp, exits: make(chan struct{}, 1)}
	var err error
	if c.cleaner, err = startCleaner(exe, o.Temp && o.beside == nil); err != nil {
		return nil, err
	}
	if o.beside != nil {
		c.TLS = o.beside.TLS
	} else if o.Temp {
		o.DataDir = c.cleaner.dir
	}
	c.Dir = o.DataDir
	if err := c.start(o); err != nil {
		return nil, errors.Join(err, c.Stop(io.Discard))
	}
	return c, nil
}

func (c *Cluster) start(o Options) (err error) {
	assigned := make([]ports, o.Nodes)
	for i := range assigned {
		if !o.Temp {
			assigned[i] = o.fixedPorts(i)
			continue
		}
		var claim io.Closer
		if assigned[i], claim, err = claimPorts(); err != nil {
			return err
		}
		c.claims = append(c.claims, claim)
	}
	if o.TLS && c.TLS == nil {
		if c.TLS, err = newTLS(c.Dir); err != nil {
			return err
		}
	}
	plan := planNodes(o, assigned, c.TLS)
	if err := checkDataDirs(plan); err != nil {
		return err
	}
	if err := checkPorts(plan); err != nil {
		return err
	}
	for _, n := range plan {
		p, err := c.startProcess(n)
		if err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, p)
	}
	c.control, err = startControlServer(c.Dir, c.status)
	return err
}

// StartCommand starts a command that is killed, with its descendants, if this process dies. wait replaces
// cmd.Wait.
func (c *Cluster) StartCommand(cmd *exec.Cmd) (wait func() error, err error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c.cleaner.order(orderKill, cmd.Process.Pid)
	return func() error {
		defer c.cleaner.order(orderForget, cmd.Process.Pid)
		return cmd.Wait()
	}, nil
}

// AwaitReady waits until every node is ready or ctx ends. It fails if a node exits first.
func (c *Cluster) AwaitReady(ctx context.Context, out io.Writer) error {
	if err := await(ctx, c.Nodes, out, hasStarted); ctx.Err() == nil {
		return err
	}
	return nil
}

// await waits until accept returns true for the result of probeReadiness on each node. It fails if one of
// the nodes exits or ctx ends first.
func await(ctx context.Context, nodes []*Process, out io.Writer, accept func(reason error) bool) error {
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	lastReport := time.Now()
	for waiting := nodes; len(waiting) > 0; {
		reason := probeReadiness(ctx, waiting[0])
		if accept(reason) {
			waiting = waiting[1:]
			continue
		}
		if i := slices.IndexFunc(nodes, (*Process).hasExited); i >= 0 {
			n := nodes[i]
			n.reported = true
			return fmt.Errorf("%s %s before the cluster was ready. Last lines of %s:\n%s", n.Name, n.exitDescription(), n.logPath, n.logTail())
		}
		if time.Since(lastReport) > readyReportInterval {
			fmt.Fprintf(out, "Waiting for %s: %s\n", waiting[0].Name, reason)
			lastReport = time.Now()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w", waiting[0].Name, reason)
		case <-tick.C:
		}
	}
	return nil
}

// hasStarted reports whether a result of probeReadiness is that of a working node, in a cluster of any role.
// The node may have an alarm, or be at a limit.
func hasStarted(reason error) bool {
	code := api.ReadinessOf(reason)
	return reason == nil || code == api.CodePassive || code == api.CodeHealthierNodes
}

// errNoResponse is the reason of probeReadiness for a node that does not serve HTTP.
var errNoResponse = errors.New("no response yet")

// probeReadiness returns the reason why a node is not ready, or nil if it is.
func probeReadiness(ctx context.Context, n *Process) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return errNoResponse
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, probeBodyBytes))
	if resp.StatusCode == http.StatusOK && err == nil {
		return nil
	}
	var status struct {
		Reason string
		Code   api.ReadinessCode
	}
	if json.Unmarshal(body, &status) == nil && status.Reason != "" {
		return api.NotReady(status.Code, status.Reason)
	}
	return errors.New(strings.TrimSpace(string(body)))
}

// Watch carries out the requests of `warren local` and reports nodes that exit, until ctx ends. It fails if
// all nodes have exited unexpectedly.
func (c *Cluster) Watch(ctx context.Context, out io.Writer) error {
	for {
		select {
		case q := <-c.control.requests:
			q.result <- c.perform(ctx, q)
		case <-c.exits:
			crashed := c.reportUnexpectedExits(out)
			if !slices.ContainsFunc(c.Nodes, func(n *Process) bool { return n.expectExit || !n.reported }) {
				return errors.New("all nodes have exited")
			}
			for _, name := range crashed {
				fmt.Fprintf(out, "Restart %s with:\n  %s\n", name, restartCommand(name, c.Dir))
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// reportUnexpectedExits reports the nodes that have crashed since the last call, and returns their names.
func (c *Cluster) reportUnexpectedExits(out io.Writer) (names []string) {
	for _, n := range c.Nodes {
		if !n.hasExited() || n.expectExit || n.reported {
			continue
		}
		n.reported = true
		names = append(names, n.Name)
		if c.temp { // the log will be removed
			fmt.Fprintf(out, "%s %s. Last lines of its log:\n%s\n", n.Name, n.exitDescription(), n.logTail())
		} else {
			fmt.Fprintf(out, "%s %s. Its log is %s.\n", n.Name, n.exitDescription(), n.logPath)
		}
	}
	return names
}

// Stop ends the cluster. The nodes of a temporary cluster are killed, because their data is removed.
func (c *Cluster) Stop(out io.Writer) (err error) {
	if c.control != nil {
		c.control.close()
	}
	if c.temp {
		for _, n := range c.Nodes {
			n.kill()
		}
		for _, n := range c.Nodes {
			<-n.done
		}
	} else {
		err = c.stopNodes(out)
	}
	for _, claim := range c.claims {
		claim.Close()
	}
	return errors.Join(err, c.cleaner.close())
}

// stopNodes asks every running node to stop. It kills the remaining nodes after stopTimeout or on a second signal.
func (c *Cluster) stopNodes(out io.Writer) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	stopStart := time.Now()
	running := slices.DeleteFunc(slices.Clone(c.Nodes), (*Process).hasExited)
	for _, n := range running {
		n.stop()
	}
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	var killErr error
	kill := func(reason string) {
		killErr = fmt.Errorf("killed the remaining nodes: %s", reason)
		for _, n := range running {
			n.kill()
		}
	}
	for len(running) > 0 {
		select {
		case <-c.exits:
			running = slices.DeleteFunc(running, func(n *Process) bool {
				exited := n.hasExited()
				if exited {
					fmt.Fprintf(out, "%s %s\n", n.Name, n.exitDescription())
				}
				return exited
			})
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
