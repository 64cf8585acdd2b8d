//go:build unix

// Package scale measures the resource usage of a real cluster at scale: deep queues, many queues, idle
// connections, delayed messages, large messages and a standby. It also compares an older build with this one.
//
// Each test prints its measurements next to the goals, and fails only on errors that do not depend on machine
// speed. The default sizes are small; the variants of `make bench` set large ones.
package scale

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// envInt returns the positive integer in an environment variable, or fallback.
func envInt(env string, fallback int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil && n > 0 {
		return n
	}
	return fallback
}

// nodeFlagsEnv holds extra space-separated flags for all nodes, such as --pprof-listen 127.0.0.1:0 for
// profiling.
const nodeFlagsEnv = "NODE_FLAGS"

// startCluster starts three nodes with the default settings.
func startCluster(t *testing.T) *harness.Cluster { return harness.Start(t, nodes, nodeFlags()...) }

func nodeFlags() []string {
	return append([]string{"--log-level", "warning"}, strings.Fields(os.Getenv(nodeFlagsEnv))...)
}

const nodes = 3
