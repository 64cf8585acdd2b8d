// Package torture cuts the power of whole nodes, and kills them, at any write,
// sync and change of a name that they do: as they found a cluster, elect, join
// and store messages. Their system calls are recorded once; from these it makes
// the folders that a crash at any moment may leave, and starts real nodes on
// them. It knows AMQP's client side and the harness, and nothing of what is in a
// node's files.
package torture

import (
	"os"
	"testing"
	"time"

	"warren/test/harness"
)

const (
	timeEnv     = "TORTURE_TIME" // how long each test goes on, as 1h
	timeDefault = 10 * time.Second
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// testDuration is how long a test goes on.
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
