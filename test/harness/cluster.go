package harness

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/management/api"
)

const (
	// Patience is how long the harness waits for anything before the test fails.
	Patience         = 2 * time.Minute
	pollInterval     = 20 * time.Millisecond
	requestTimeout   = 20 * time.Second
	maxResponseBytes = 64 << 20 // of an answer that are read
)

// Cluster is some nodes of one test. Nodes are counted from 1, as their names
// are: node1, node2, ...
type Cluster struct {
	t        testing.TB
	nodes    []*Node
	dumpLogs bool // logs, if the test fails: they go with its folder
}

// New makes ready a cluster of n nodes, none of them started, with flags for
// all of them besides the harness's own. At the end of the test the nodes are
// killed, and their logs are shown if it failed.
func New(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	hosts := make([]Host, n)
	for i := range hosts {
		hosts[i] = Loopback(t)
	}
	c := NewOn(t, hosts, t.TempDir(), flags...)
	c.dumpLogs = true
	return c
}

// NewOn is New with a node on each of the hosts, which keep their data and logs in
// folders of dir. That is the caller's, and so is what becomes of the logs.
func NewOn(t testing.TB, hosts []Host, dir string, flags ...string) *Cluster {
	t.Helper()
	exe := Binary(t)
	c := &Cluster{t: t}
	launch := newLauncher()
	var join []string
	for i, h := range hosts {
		name := fmt.Sprintf("node%d", i+1)
		c.nodes = append(c.nodes, &Node{t: t, exe: exe, launch: launch, host: h, web: h.client(), name: name, dir: filepath.Join(dir, name)})
		join = append(join, h.Cluster)
	}
	for _, node := range c.nodes {
		node.args = append([]string{
			"server", "--name", node.name, "--data-dir", node.dir,
			"--amqp-listen", node.host.AMQP, "--http-listen", node.host.HTTP,
			"--cluster-listen", node.host.Cluster, "--cluster-advertise", node.host.Cluster,
			"--join", strings.Join(join, ","), "--bootstrap-expect", strconv.Itoa(len(hosts)),
		}, flags...)
	}
	t.Cleanup(func() {
		for _, node := range c.nodes {
			node.cleanup()
		}
		launch.close()
		if c.dumpLogs && t.Failed() {
			for _, node := range c.nodes {
				node.showLog()
			}
		}
	})
	return c
}

// Start is a running, ready cluster of n nodes.
func Start(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := New(t, n, flags...)
	for i := range n {
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	return c
}

// Node is the i-th node, from 1.
func (c *Cluster) Node(i int) *Node { return c.nodes[i-1] }

// Running are the numbers of the nodes that have a process.
func (c *Cluster) Running() (nodes []int) {
	for i, n := range c.nodes {
		if n.running() {
			nodes = append(nodes, i+1)
		}
	}
	return nodes
}

// URLs are the AMQP addresses of all nodes, running or not.
func (c *Cluster) URLs() []string {
	var out []string
	for _, n := range c.nodes {
		out = append(out, n.URL())
	}
	return out
}

// WaitReady waits until every running node is ready.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.running() {
			c.await(n, "/readyz")
		}
	}
}

// WaitAlive waits until node i answers, ready or not.
func (c *Cluster) WaitAlive(i int) {
	c.t.Helper()
	c.await(c.Node(i), "/healthz")
}

func (c *Cluster) await(n *Node, path string) {
	c.t.Helper()
	var last string
	Await(c.t, n.name+" answers "+path+" with 200", func() bool {
		select {
		case <-n.exited:
			c.t.Fatalf("%s ended while it was waited for: %v", n.name, n.err)
		default:
		}
		code, body, err := n.Site().Get(path)
		if last = strings.TrimSpace(string(body)); err != nil {
			last = err.Error()
		}
		return err == nil && code == http.StatusOK
	}, func() string { return last })
}

// Readiness is what node i answers to /readyz.
func (c *Cluster) Readiness(i int) (code int, reason string, err error) {
	return c.Node(i).Site().Readiness()
}

// Status is the cluster as node i sees it.
func (c *Cluster) Status(i int) (api.Status, error) { return c.Node(i).Site().Status() }

// Leader waits until node i knows who leads a queue, and returns that node's
// number.
func (c *Cluster) Leader(i int, queue string) (leader int) {
	c.t.Helper()
	var last any
	Await(c.t, "a leader of "+queue, func() bool {
		st, err := c.Status(i)
		if last = st.Queues; err != nil {
			last = err
			return false
		}
		leader = leaderOf(st, queue)
		return leader != 0
	}, func() string { return fmt.Sprint(last) })
	return leader
}

// leaderOf is the number of the node that leads a queue; 0 if that is not known.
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

// Await asks until the answer is true, and fails the test when Patience runs
// out; seen may then tell what there was instead.
func Await(t testing.TB, what string, cond func() bool, describe func() string) {
	t.Helper()
	deadline := time.Now().Add(Patience)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !cond() {
		if time.Now().After(deadline) {
			last := ""
			if describe != nil {
				last = "; last: " + describe()
			}
			t.Fatalf("waited %v in vain until %s%s", Patience, what, last)
		}
		<-tick.C
	}
}
