package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"warren/management/api"
	"warren/test/harness/fault"
)

const (
	commandTimeout = 10 * time.Second
	retryInterval  = 250 * time.Millisecond
	// retryTimeout is how long the simulated operator retries a command. It is longer than any other fault in
	// a schedule.
	retryTimeout = 90 * time.Second
)

// request sends a GET to a node, or a POST if there is a body, and returns the body of a response with status 200.
func request(ctx context.Context, client *http.Client, m *machine, path string, body []byte) ([]byte, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+httpAddress(m.number)+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth("guest", "guest")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, bytes.TrimSpace(body))
	}
	return body, err
}

// runCommand runs a verb of `warren ctl` on a node.
func (c *Cluster) runCommand(m *machine, verb string, args ...string) error {
	body, err := json.Marshal(api.Request{Verb: verb, Args: args, VHost: "/"})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
	defer cancel()
	_, err = request(ctx, c.httpClient, m, api.ControlPath, body)
	c.journal.addEvent("ctl %s %v on %s: error %v", verb, args, m.name, err)
	return err
}

// runCommandOnce runs a command without retrying. The command must succeed unless another fault overlaps with d.
func (c *Cluster) runCommandOnce(d *disturbance, m *machine, verb string, args ...string) {
	err := c.runCommand(m, verb, args...)
	c.mu.Lock()
	defer c.mu.Unlock()
	overlaps := func(other *disturbance) bool { return other != d && (other.To.IsZero() || other.To.After(d.From)) }
	if err != nil && !slices.ContainsFunc(c.disturbances, overlaps) {
		c.reportLocked("%s on %s failed without a cause: %v", verb, m.name, err)
	}
}

// retry repeats an action until it succeeds, and reports a violation if it never does.
func (c *Cluster) retry(action string, try func() error) bool {
	for start := time.Now(); ; {
		err := try()
		if err == nil {
			return true
		}
		if time.Since(start) > retryTimeout {
			c.report("%s still fails after %v: %v", action, retryTimeout, err)
			return false
		}
		if !c.sleep(max(retryInterval, time.Since(start)/10)) {
			return false
		}
	}
}

func (c *Cluster) rebalance(f fault.Fault) {
	d := c.beginFault(f)
	defer c.endFault(d)
	c.runCommandOnce(d, c.member(f.Peer), "rebalance", "all")
}

func (c *Cluster) drain(f fault.Fault, m *machine) {
	if !c.drainLock.tryLock() {
		c.skipFault(f, "another node is being drained")
		return
	}
	defer c.drainLock.unlock()
	d := c.beginFault(f)
	defer c.endFault(d)
	c.mu.Lock()
	c.recordProcessEnd(m)
	c.mu.Unlock()
	c.runCommandOnce(d, m, "drain")
	c.sleep(f.Lasts)
	c.retry("revive on "+m.name, func() error {
		if c.isLeaving(m) {
			return nil
		}
		return c.runCommand(m, "revive")
	})
}

// reviveIfStillDrained revives a node that is still in maintenance mode after its Drain fault has ended. This
// can happen because a drain command with an unknown outcome can commit after the revive command, and because
// a recovery or a restore can lose the revive command.
func (c *Cluster) reviveIfStillDrained(m *machine, s *api.Status) {
	inMaintenance := slices.ContainsFunc(s.Members, func(other api.Member) bool { return other.ID == s.NodeID && other.Resting })
	if !inMaintenance || c.isLeaving(m) {
		return
	}
	c.mu.Lock()
	drained := slices.ContainsFunc(c.disturbances, func(d *disturbance) bool { return d.Fault.Kind == fault.Drain })
	c.mu.Unlock()
	if drained && c.drainLock.tryLock() {
		defer c.drainLock.unlock()
		_ = c.runCommand(m, "revive") // the next health check tries again
	}
}

func (c *Cluster) reviveAll() {
	statuses := c.fetchStatuses(c.runningProcesses())
	for _, m := range c.currentMembers() {
		for _, s := range statuses {
			if s.Node == m.name {
				c.reviveIfStillDrained(m, &s)
			}
		}
	}
}

func (c *Cluster) isLeaving(m *machine) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return m.beingRemoved || m.retired
}
