// Package volumes restores a cluster of real processes from copies of its data directories, which are taken at
// different instants under load.
package volumes

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	nodes           = 3
	restoresDefault = 3
	// snapshotGapMax is the longest time between the snapshots of two nodes.
	snapshotGapMax = 600 * time.Millisecond
	// slowSync is what each sync of a slow node takes in addition.
	slowSync = 50 * time.Millisecond
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func restores(t *testing.T) int {
	text := os.Getenv("RESTORES")
	if text == "" {
		return restoresDefault
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("RESTORES=%s is not a positive number", text)
	}
	return n
}

func snapshotDir(n *harness.Node) string { return n.Dir() + ".snapshot" }

// snapshot copies a node's data directory as of one instant, with its hard links and holes.
func snapshot(t *testing.T, n *harness.Node) {
	n.Pause()
	defer n.Resume()
	out, err := exec.Command("cp", "-a", "--sparse=always", n.Dir(), snapshotDir(n)).CombinedOutput()
	if err != nil {
		t.Fatalf("copy %s: %v: %s", n.Name(), err, out)
	}
}

func TestStaggeredSnapshotsKeepEachMessageOnce(t *testing.T) {
	t.Run("equal nodes", func(t *testing.T) { restoreRepeatedly(t, nil, min(restores(t), restoresDefault)) })
	t.Run("one slow node", func(t *testing.T) { restoreRepeatedly(t, delayingSyncs(t), restores(t)) })
}

// delayingSyncs returns a command prefix that gives a node a slow disk. The node stays the test's own child.
func delayingSyncs(t *testing.T) []string {
	const calls = "fsync,fdatasync"
	inject := fmt.Sprintf("inject=%s:delay_enter=%d", calls, slowSync.Microseconds())
	prefix := []string{"strace", "--daemonize", "--seccomp-bpf", "-f", "-qq", "-o", os.DevNull, "-e", "trace=" + calls, "-e", inject}
	if out, err := exec.Command(prefix[0], append(prefix[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("a slow disk needs strace, and the permission to trace a process: %v: %s", err, out)
	}
	return prefix
}

// startCluster runs the last node with a command prefix.
func startCluster(t *testing.T, lastPrefix []string) *harness.Cluster {
	hosts := make([]harness.Host, nodes)
	for i := range hosts {
		hosts[i] = harness.Loopback(t)
	}
	hosts[nodes-1].Run = lastPrefix

	c := harness.NewOn(t, hosts, t.TempDir(), "--disk-ballast", "1MiB")
	c.ShowLogsOnFailure()
	for i := 1; i <= nodes; i++ {
		c.Node(i).Start()
	}
	c.WaitReady()
	return c
}

func restoreRepeatedly(t *testing.T, lastPrefix []string, rounds int) {
	c := startCluster(t, lastPrefix)
	declareTopology(t, load.Channel(t, c.Node(1).URL()))
	book := newLedger() // of all rounds, so that it also finds a duplicate that arrives late
	for round := range rounds {
		w := startWorkload(t, c, book, fmt.Sprint("round", round))
		w.awaitProgress()
		required := book.takeConfirmed()
		for _, i := range rand.Perm(nodes) {
			snapshot(t, c.Node(i+1))
			load.Pause(t.Context(), rand.N(snapshotGapMax))
		}
		w.stop()
		for i := 1; i <= nodes; i++ {
			must(t, os.RemoveAll(c.Node(i).Dir()))
			must(t, os.Rename(snapshotDir(c.Node(i)), c.Node(i).Dir()))
		}
		for _, i := range rand.Perm(nodes) {
			c.Node(i + 1).Start()
		}
		c.WaitReady()
		w.verify(required)
		if t.Failed() {
			t.Fatalf("restore %d failed", round+1)
		}
		t.Logf("restore %d has all %d messages that were confirmed before its first snapshot", round+1, len(required))
	}
}

// BenchmarkRestart measures the time from the start of killed nodes until they are ready.
func BenchmarkRestart(b *testing.B) {
	for _, started := range []int{nodes, nodes - 1} {
		b.Run(fmt.Sprintf("%d of %d nodes", started, nodes), func(b *testing.B) {
			c := harness.Start(b, nodes, "--disk-ballast", "1MiB")
			for b.Loop() {
				b.StopTimer()
				for _, i := range c.Running() {
					c.Node(i).Kill()
				}
				b.StartTimer()
				for i := 1; i <= started; i++ {
					c.Node(i).Start()
				}
				c.WaitReady()
			}
		})
	}
}
