//go:build unix

// Package scale measures what a cluster of real processes takes when there is
// much of something: a deep queue, many queues, idle connections, delayed messages, large ones;
// and what an older build takes beside this one.
// Each test prints its figures beside the goals, and fails only for what is wrong
// however slow the machine is. By default they run with small amounts; the Makefile's
// bench targets set large ones.
package scale

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// envInt is a number from the environment, or what an ordinary run takes.
func envInt(env string, fallback int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil && n > 0 {
		return n
	}
	return fallback
}

// nodeFlagsEnv has flags for all nodes, with spaces between, for whoever looks
// for a reason: --pprof-listen 127.0.0.1:0
const nodeFlagsEnv = "NODE_FLAGS"

// startCluster starts three nodes with the default settings.
func startCluster(t *testing.T) *harness.Cluster { return harness.Start(t, nodes, nodeFlags()...) }

func nodeFlags() []string {
	return append([]string{"--log-level", "warning"}, strings.Fields(os.Getenv(nodeFlagsEnv))...)
}

const nodes = 3
