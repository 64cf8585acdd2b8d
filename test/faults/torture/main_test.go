// Package torture simulates power loss and kills of whole nodes at any write, sync or rename, while they
// bootstrap a cluster, elect leaders, join and store messages. It records the nodes' system calls once,
// reconstructs the data directories that a crash at any moment could leave, and starts real nodes on them. It
// uses only AMQP clients and the harness, and does not parse the nodes' files.
package torture

import (
	"os"
	"testing"
	"time"

	"warren/test/harness"
)

const (
	timeEnv     = "TORTURE_TIME" // duration of each test, such as 1h
	timeDefault = 10 * time.Second
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func testDuration(t *testing.T) time.Duration {
	t.Helper()
	s := os.Getenv(timeEnv)
	if s == "" {
		return timeDefault
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		t.Fatal(err)
	}
	return d
}
