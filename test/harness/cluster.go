package harness

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/internal/testwait"
	"warren/management/api"
)

const (
	// WaitTimeout bounds every wait in the harness.
	WaitTimeout      = 2 * time.Minute
	pollInterval     = 20 * time.Millisecond
	requestTimeout   = 20 * time.Second
	maxResponseBytes = 64 << 20
)

// Cluster is the set of nodes of one test. Nodes are numbered from 1, matching their names: node1, node2, ...
type Cluster struct {
	t        testing.TB
	nodes    []*Node
	dumpLogs bool // print the logs on failure, since they are deleted with the test's directory
}

// New creates a cluster of n nodes without starting them. The flags are passed to every node in addition to
// the harness's own. When the test ends the nodes are killed, and their logs are printed if it failed.
func New(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	hosts := make([]Host, n)
	for i := range hosts {
		hosts[i] = Loopback(t)
	}
	c := NewOn(t, hosts, t.TempDir(), flags...)
	c.ShowLogsOnFailure()
	return c
}

// NewOn is like New with one node on each host. Data and logs are stored under dir, which the caller owns.
// Logs are not printed on failure.
func NewOn(t testing.TB, hosts []Host, dir string, flags ...string) *Cluster {
	t.Helper()
	exe := Binary(t)
	c := &Cluster{t: t}
	launcher := newLauncher()
	var joinAddresses []string
	for i, h := range hosts {
		name := fmt.Sprintf("node%d", i+1)
		c.nodes = append(c.nodes, &Node{t: t, exe: exe, launcher: launcher, host: h, httpClient: h.httpClient(), name: name, dir: filepath.Join(dir, name)})
		joinAddresses = append(joinAddresses, h.Cluster)
	}
	for _, node := range c.nodes {
		node.args = append([]string{
			"server", "--name", node.name, "--data-dir", node.dir,
			"--amqp-listen", node.host.AMQP, "--http-listen", node.host.HTTP,
			"--cluster-listen", node.host.Cluster, "--cluster-advertise", node.host.Cluster,
			"--join", strings.Join(joinAddresses, ","), "--bootstrap-expect", strconv.Itoa(len(hosts)),
		}, flags...)
	}
	t.Cleanup(func() {
		for _, node := range c.nodes {
			node.cleanup()
		}
		launcher.close()
		if c.dumpLogs && t.Failed() {
			for _, node := range c.nodes {
				node.showLog()
			}
		}
	})
	return c
}

// ShowLogsOnFailure prints the end of each node's log if the test fails.
func (c *Cluster) ShowLogsOnFailure() { c.dumpLogs = true }

// Start starts a cluster of n nodes and waits until it is ready.
func Start(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := New(t, n, flags...)
	for i := range n {
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	return c
}

// Node returns node i, counting from 1.
func (c *Cluster) Node(i int) *Node { return c.nodes[i-1] }

// Running returns the numbers of the running nodes.
func (c *Cluster) Running() (nodes []int) {
	for i, n := range c.nodes {
		if n.isRunning() {
			nodes = append(nodes, i+1)
		}
	}
	return nodes
}

// URLs returns the AMQP URLs of all nodes, running or not.
func (c *Cluster) URLs() []string {
	var urls []string
	for _, n := range c.nodes {
		urls = append(urls, n.URL())
	}
	return urls
}

// WaitReady waits until every running node is ready.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.isRunning() {
			c.awaitStatusOK(n, "/readyz")
		}
	}
}

// WaitAlive waits until node i responds, ready or not.
func (c *Cluster) WaitAlive(i int) {
	c.t.Helper()
	c.awaitStatusOK(c.Node(i), "/healthz")
}

func (c *Cluster) awaitStatusOK(n *Node, path string) {
	c.t.Helper()
	var lastResponse string
	Await(c.t, n.name+" answers "+path+" with 200", func() bool {
		select {
		case <-n.exited:
			c.t.Fatalf("%s exited unexpectedly: %v", n.name, n.err)
		default:
		}
		code, body, err := n.Site().Get(path)
		lastResponse = strings.TrimSpace(string(body))
		if err != nil {
			lastResponse = err.Error()
		}
		return err == nil && code == http.StatusOK
	}, func() string { return lastResponse })
}

// Readiness returns node i's response to /readyz.
func (c *Cluster) Readiness(i int) (code int, reason string, err error) {
	return c.Node(i).Site().Readiness()
}

// Status returns the cluster status reported by node i.
func (c *Cluster) Status(i int) (api.Status, error) { return c.Node(i).Site().Status() }

// Leader waits until node i knows the leader of a queue, and returns the leader's number.
func (c *Cluster) Leader(i int, queue string) (leader int) {
	c.t.Helper()
	var lastResult any
	Await(c.t, "the leader of queue "+queue, func() bool {
		st, err := c.Status(i)
		if lastResult = st.Queues; err != nil {
			lastResult = err
			return false
		}
		leader = leaderOf(st, queue)
		return leader != 0
	}, func() string { return fmt.Sprint(lastResult) })
	return leader
}

// leaderOf returns the number of the node that leads a queue, or 0 if unknown.
func leaderOf(st api.Status, queue string) int {
	var id string
	for _, q := range st.Queues {
		if q.Name == queue {
			id = q.Leader
		}
	}
	for _, m := range st.Members {
		if n, err := strconv.Atoi(strings.TrimPrefix(m.Name, "node")); err == nil && m.ID == id {
			return n
		}
	}
	return 0
}

// Await polls cond until it returns true, and fails the test after WaitTimeout. If describe is not nil, its
// result is added to the failure message.
func Await(t testing.TB, what string, cond func() bool, describe func() string) {
	t.Helper()
	if (testwait.Poller{Interval: pollInterval, Timeout: WaitTimeout}).Poll(cond) {
		return
	}
	if describe != nil {
		what += "; last: " + describe()
	}
	t.Fatalf("timed out after %v waiting for: %s", WaitTimeout, what)
}
