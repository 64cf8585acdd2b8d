package raftgroup

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// failingMachine is a journal whose snapshots can be made to fail.
type failingMachine struct {
	*journal
	failCapture, failWrite atomic.Bool
}

var errSnapshotFailed = errors.New("no space left on device")

func (b *failingMachine) Snapshot() (Snapshot, error) {
	if b.failCapture.Load() {
		return nil, errSnapshotFailed
	}
	s, err := b.journal.Snapshot()
	return failingSnapshot{s, b}, err
}

type failingSnapshot struct {
	Snapshot
	machine *failingMachine
}

func (s failingSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := s.Snapshot.WriteTo(w)
	if s.machine.failWrite.Load() {
		err = errSnapshotFailed
	}
	return n, err
}

// A failed snapshot is retried with a backoff, without waiting for more log growth. The log is not compacted
// meanwhile.
func TestFailedSnapshotIsRetried(t *testing.T) {
	t.Parallel()
	for name, failFlag := range map[string]func(*failingMachine) *atomic.Bool{
		"capturing": func(b *failingMachine) *atomic.Bool { return &b.failCapture },
		"writing":   func(b *failingMachine) *atomic.Bool { return &b.failWrite },
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c := newMemCluster(t, 1, 1, false)
				var m *failingMachine
				c.wrapMachine = func(n *memNode) Machine {
					m = &failingMachine{journal: n.machine}
					return m
				}
				c.start()
				t.Cleanup(c.stop)
				l := c.leader()
				failFlag(m).Store(true)
				c.mustProposeMany(l, "e", 3*trailingEntries)
				before := l.group.Stats()
				l.group.fsm.logGrowth.add(SnapshotBytes, 0) // simulated, to save time
				c.mustPropose(l, "one more")

				clustertest.Pause(time.Second)
				s := l.group.Stats()
				if s.SnapshotErrors != 1 || s.Snapshots != 0 {
					t.Fatalf("%d snapshots failed and %d succeeded, want 1 and 0", s.SnapshotErrors, s.Snapshots)
				}
				for range 60 {
					c.mustPropose(l, "busy")
					clustertest.Pause(2 * time.Second)
				}
				s = l.group.Stats()
				if s.SnapshotErrors < 3 || s.SnapshotErrors > 6 {
					t.Errorf("%d snapshot attempts in two minutes, want 3 to 6", s.SnapshotErrors)
				}
				if s.FirstIndex != before.FirstIndex || s.BytesSinceSnapshot < SnapshotBytes {
					t.Errorf("the log begins at %d instead of %d, BytesSinceSnapshot = %d", s.FirstIndex, before.FirstIndex, s.BytesSinceSnapshot)
				}

				failFlag(m).Store(false)
				clustertest.Pause(snapshotRetryMax + time.Second)
				s = l.group.Stats()
				if s.Snapshots != 1 || s.FirstIndex == before.FirstIndex || s.BytesSinceSnapshot != 0 {
					t.Errorf("%d snapshots, the log begins at %d, BytesSinceSnapshot = %d", s.Snapshots, s.FirstIndex, s.BytesSinceSnapshot)
				}
				clustertest.Pause(5 * time.Minute)
				if got := l.group.Stats().Snapshots; got != 1 {
					t.Errorf("%d snapshots were taken in the end", got)
				}
			})
		})
	}
}

func TestOlderSnapshotDoesNotLowerCoverage(t *testing.T) {
	var g logGrowth
	g.add(100, 2)
	older := g.mark()
	g.add(50, 1)
	g.markCovered(g.mark())
	g.markCovered(older)
	g.add(7, 1)
	if b, n := g.bytesSinceSnapshot(), g.entriesSinceSnapshot(); b != 7 || n != 1 {
		t.Errorf("growth = %d bytes in %d entries, want 7 in 1", b, n)
	}
}
