// Package warrentest runs a temporary Warren cluster for a test, and kills, freezes and restarts its nodes.
//
//	func TestOrders(t *testing.T) {
//		cluster := warrentest.Start(t, 3)
//		app := startApp(t, cluster.URLs)
//		cluster.Kill("node1")
//		...
//	}
//
// The package runs the program that WARREN_BINARY names, or else `warren` from the PATH. It is one file that
// needs only the standard library, so an application can either copy it or point a replace directive at it.
package warrentest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

const (
	startTimeout = time.Minute
	logTailBytes = 4 << 10
)

// Cluster is a running cluster. Its methods return when they have taken effect. They fail the test with
// Fatal, so they must be called from the test's goroutine.
type Cluster struct {
	URL   string   `json:"amqp_url"`  // of the first node, with the user and password
	URLs  []string `json:"amqp_urls"` // of all nodes
	Dir   string   `json:"data_dir"`
	Nodes []Node   `json:"nodes"`

	// With the flag --tls, these are the paths of PEM files.
	CACertificate     string `json:"ca_certificate"`
	ClientCertificate string `json:"client_certificate"`
	ClientKey         string `json:"client_key"`

	t testing.TB
}

// Node holds the addresses of a node, which a restart does not change.
type Node struct {
	Name    string `json:"name"` // node1, node2 and so on
	Dir     string `json:"data_dir"`
	URL     string `json:"amqp_url"`
	HTTPURL string `json:"http_url"`

	// These need the flags --tls, --stomp, --mqtt and --streams.
	TLSURL       string `json:"amqps_url"`
	STOMPAddress string `json:"stomp_address"`
	MQTTAddress  string `json:"mqtt_address"`
	StreamURL    string `json:"stream_url"`
}

// Start starts a cluster and waits until it is ready. flags are passed to `warren up`. The cluster is removed
// when the test ends or its process dies. A test that fails prints the end of each node's log.
func Start(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	up := command(append([]string{"up", "--temp", "--json", "--nodes", strconv.Itoa(nodes)}, flags...)...)
	up.Env = append(os.Environ(), "WARREN_STOP_WITH_STDIN=1") // unlike a signal, this works on Windows too
	var messages bytes.Buffer
	up.Stderr = &messages
	stdin, err := up.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := up.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := up.Start(); err != nil {
		t.Fatalf("warrentest: %v: install warren in the PATH, or set WARREN_BINARY", err)
	}
	c := &Cluster{t: t}
	timeout := time.AfterFunc(startTimeout, func() { stdin.Close() })
	defer timeout.Stop()
	if err := json.NewDecoder(stdout).Decode(c); err != nil {
		stdin.Close()
		err = cmp.Or(up.Wait(), err)
		t.Fatalf("warrentest: the cluster did not become ready: %v\n%s", err, &messages)
	}
	t.Cleanup(func() {
		if t.Failed() {
			c.printLogs()
		}
		stdin.Close()
		if err := up.Wait(); err != nil {
			t.Errorf("warrentest: warren up: %v", err)
		}
		if messages.Len() > 0 {
			t.Logf("warren up:\n%s", &messages)
		}
	})
	return c
}

// Kill kills nodes, as in a crash.
func (c *Cluster) Kill(nodes ...string) { c.t.Helper(); c.run("kill", nodes) }

// Stop stops nodes cleanly.
func (c *Cluster) Stop(nodes ...string) { c.t.Helper(); c.run("stop", nodes) }

// Restart starts nodes again with their data, after stopping those that run. If a majority of the nodes is
// then running, it waits until they are ready.
func (c *Cluster) Restart(nodes ...string) { c.t.Helper(); c.run("restart", nodes) }

// Freeze suspends nodes. Their connections stay open but get no response. It fails on Windows.
func (c *Cluster) Freeze(nodes ...string) { c.t.Helper(); c.run("freeze", nodes) }

// Resume continues frozen nodes, and waits as Restart does.
func (c *Cluster) Resume(nodes ...string) { c.t.Helper(); c.run("resume", nodes) }

func (c *Cluster) run(action string, nodes []string) {
	c.t.Helper()
	out, err := command(append([]string{"local", action, "--data-dir", c.Dir}, nodes...)...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("warrentest: %s %v: %v\n%s", action, nodes, err, out)
	}
}

func (c *Cluster) printLogs() {
	for _, n := range c.Nodes {
		if log, err := os.ReadFile(filepath.Join(n.Dir, "warren.log")); err == nil {
			c.t.Logf("end of the log of %s:\n%s", n.Name, log[max(0, len(log)-logTailBytes):])
		}
	}
}

func command(args ...string) *exec.Cmd {
	return exec.Command(cmp.Or(os.Getenv("WARREN_BINARY"), "warren"), args...)
}
