package raftgroup

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// failingMachine is a journal whose snapshots fail for as long as it says.
type failingMachine struct {
	*journal
	failCapture, failWrite atomic.Bool // fails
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

// A snapshot that fails is neither forgotten until as much has come again, nor
// does the log go on without it; and it is not tried all the time.
func TestFailedSnapshotIsRetried(t *testing.T) {
	for name, fails := range map[string]func(*failingMachine) *atomic.Bool{
		"capturing": func(b *failingMachine) *atomic.Bool { return &b.failCapture },
		"writing":   func(b *failingMachine) *atomic.Bool { return &b.failWrite },
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.Bubble(t, func(t *testing.T) {
				c := newMemCluster(t, 1, 1, false)
				var m *failingMachine
				c.wrapMachine = func(n *memNode) Machine {
					m = &failingMachine{journal: n.machine}
					return m
				}
				c.start()
				t.Cleanup(c.stop)
				l := c.leader()
				fails(m).Store(true)
				c.mustProposeMany(l, "e", 3*trailingEntries)
				before := l.group.Stats()
				l.group.fsm.growth.add(SnapshotBytes, 0) // which nobody wants to wait for
				c.mustPropose(l, "one more")

				clustertest.Pause(time.Second)
				s := l.group.Stats()
				if s.SnapshotErrors != 1 || s.Snapshots != 0 {
					t.Fatalf("%d tries failed, and %d did not", s.SnapshotErrors, s.Snapshots)
				}
				for range 60 {
					c.mustPropose(l, "busy")
					clustertest.Pause(2 * time.Second)
				}
				s = l.group.Stats()
				if s.SnapshotErrors < 3 || s.SnapshotErrors > 6 {
					t.Errorf("%d tries within two minutes", s.SnapshotErrors)
				}
				if s.FirstIndex != before.FirstIndex || s.BytesSinceSnapshot < SnapshotBytes {
					t.Errorf("the log begins at %d instead of %d, and %d bytes are said to be in no snapshot", s.FirstIndex, before.FirstIndex, s.BytesSinceSnapshot)
				}

				fails(m).Store(false)
				clustertest.Pause(snapshotRetryMax + time.Second)
				s = l.group.Stats()
				if s.Snapshots != 1 || s.FirstIndex == before.FirstIndex || s.BytesSinceSnapshot != 0 {
					t.Errorf("%d snapshots, the log begins at %d, and %d bytes are in none", s.Snapshots, s.FirstIndex, s.BytesSinceSnapshot)
				}
				clustertest.Pause(5 * time.Minute)
				if again := l.group.Stats().Snapshots; again != 1 {
					t.Errorf("%d snapshots were taken in the end", again)
				}
			})
		})
	}
}

func TestAnOlderSnapshotTakesNothingFromWhatANewerOneHas(t *testing.T) {
	var g growth
	g.add(100, 2)
	older := g.mark()
	g.add(50, 1)
	g.cover(g.mark())
	g.cover(older)
	g.add(7, 1)
	if b, n := g.bytesSince(), g.countSince(); b != 7 || n != 1 {
		t.Errorf("%d bytes of %d entries", b, n)
	}
}
