package upgrade

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// newCluster creates nodes without starting them. A single node has no join list.
func newCluster(t testing.TB, nodes int) *harness.Cluster {
	t.Helper()
	if nodes == 1 {
		return harness.New(t, 1, "--join", "")
	}
	return harness.New(t, nodes)
}

// startCluster starts three nodes of a build, with the environment variables in env.
func startCluster(t *testing.T, exe string, env ...string) *harness.Cluster {
	t.Helper()
	c := harness.New(t, 3)
	for i := 1; i <= 3; i++ {
		c.Node(i).SetExe(exe)
		c.Node(i).Env(env...)
		c.Node(i).Start()
	}
	c.WaitReady()
	return c
}

func exportDefinitions(t testing.TB, n *harness.Node) json.RawMessage {
	t.Helper()
	file := filepath.Join(t.TempDir(), "definitions.json")
	ctl(t, n, "export_definitions", file)
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func ctl(t testing.TB, n *harness.Node, args ...string) {
	t.Helper()
	if out, err := n.Ctl(args...); err != nil {
		t.Fatalf("%s ctl %q: %v\n%s", n.Name(), args, err, out)
	}
}

// connect opens a channel in confirm mode that is closed when the test ends.
func connect(t testing.TB, url string) *amqp091.Channel {
	t.Helper()
	ch := client.Channel(t, url)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	return ch
}

// dial opens a socket that is closed when the test ends. Its reads and writes fail after harness.WaitTimeout.
func dial(t testing.TB, address string) net.Conn {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	if err := socket.SetDeadline(time.Now().Add(harness.WaitTimeout)); err != nil {
		t.Fatal(err)
	}
	return socket
}

// awaitLevel waits until every running node uses a feature level.
func awaitLevel(t testing.TB, c *harness.Cluster, level int) {
	t.Helper()
	harness.Await(t, fmt.Sprintf("the cluster uses feature level %d", level), func() bool {
		for _, i := range c.Running() {
			if st, err := c.Status(i); err != nil || st.Level != level {
				return false
			}
		}
		return true
	}, nil)
}

func publishConfirmed(ch *amqp091.Channel, exchange, key string, p amqp091.Publishing) error {
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, p)
	if err == nil && !confirm.Wait() {
		return fmt.Errorf("message %q was not confirmed", p.MessageId)
	}
	return err
}
