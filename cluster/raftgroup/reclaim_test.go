package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// bodyMachine is a journal that also has message bodies, in one segment.
type bodyMachine struct {
	*journal
	dir        string
	bodyBytes  atomic.Int64 // bytes of messages, all of which are in the segment
	fullChecks atomic.Int64 // only a check that lists the snapshots calls BodyBytes
}

func (h *bodyMachine) LinkedBytes() int64 { return h.bodyBytes.Load() }
func (h *bodyMachine) BodyBytes() int64   { h.fullChecks.Add(1); return h.bodyBytes.Load() }

func (h *bodyMachine) Snapshot() (Snapshot, error) {
	s, err := h.journal.Snapshot()
	return bodySnapshot{s, h.dir, h.bodyBytes.Load()}, err
}

type bodySnapshot struct {
	Snapshot
	dir   string
	bytes int64
}

func (s bodySnapshot) WriteTo(w io.Writer) (int64, error) {
	if s.bytes > 0 {
		l := w.(interface {
			Link(name, path string, bytes int64, id string) error
		})
		name := fmt.Sprintf("%d.seg", s.bytes)
		path := filepath.Join(s.dir, name)
		// Only the declared size matters, so the file is empty.
		if err := errors.Join(os.WriteFile(path, nil, 0o600), l.Link(name, path, s.bytes, name)); err != nil {
			return 0, err
		}
	}
	return s.Snapshot.WriteTo(w)
}

// startBodyCluster starts a cluster of bodyMachines that runs until the end of the test.
func startBodyCluster(t *testing.T, nodes int) (c *memCluster, machines map[*memNode]*bodyMachine, leader *memNode) {
	t.Helper()
	c, machines = newMemCluster(t, nodes, nodes, false), map[*memNode]*bodyMachine{}
	c.wrapMachine = func(n *memNode) Machine {
		machines[n] = &bodyMachine{journal: n.machine, dir: t.TempDir()}
		return machines[n]
	}
	c.start()
	t.Cleanup(c.stop)
	return c, machines, c.leader()
}

func TestDrainedSpaceReclaimedOnAllReplicas(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines, l := startBodyCluster(t, 3)
		for i := range int64(2) { // the snapshots that are kept
			c.mustPropose(l, "publish")
			c.waitConverged(l)
			for n, h := range machines {
				h.bodyBytes.Store(40<<20 + i)
				clustertest.Must(t, n.group.Snapshot(t.Context()))
			}
		}
		c.mustPropose(l, "drain")
		c.waitConverged(l)
		for _, h := range machines {
			h.bodyBytes.Store(0)
		}
		clustertest.Pause(time.Minute)
		for n := range machines {
			linked, err := n.group.stores.snapshots.LinkedBytes()
			if err != nil || linked > 0 {
				t.Errorf("the snapshots of %s hold %d bytes, %v", n.id, linked, err)
			}
		}
	})
}

// The newest snapshot may already hold the drained state, so that no new one is needed.
func TestOldSnapshotDeletedWithoutNewSnapshot(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines, l := startBodyCluster(t, 1)
		for _, bodies := range []int64{40 << 20, 0} {
			c.mustPropose(l, "x")
			machines[l].bodyBytes.Store(bodies)
			clustertest.Must(t, l.group.Snapshot(t.Context()))
		}
		clustertest.Pause(time.Minute)
		linked, err := l.group.stores.snapshots.LinkedBytes()
		if err != nil || linked > 0 {
			t.Errorf("snapshots hold %d bytes, %v", linked, err)
		}
		if taken := l.group.Stats().Snapshots; taken != 2 {
			t.Errorf("%d snapshots were taken", taken)
		}
	})
}

// A slow reader, such as a standby, releases its files without an entry in the log.
func TestSpaceIsReclaimedAfterAnIdleGroupReleasesFiles(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines, l := startBodyCluster(t, 1)
		c.mustPropose(l, "publish")
		machines[l].bodyBytes.Store(40 << 20)
		clustertest.Must(t, l.group.Snapshot(t.Context()))
		c.mustPropose(l, "purge")
		clustertest.Pause(time.Minute)
		machines[l].bodyBytes.Store(0)
		clustertest.Pause(time.Minute)
		linked, err := l.group.stores.snapshots.LinkedBytes()
		if err != nil || linked > 0 {
			t.Errorf("snapshots hold %d bytes, %v", linked, err)
		}
	})
}

func TestIdleGroupSkipsReclaimCheck(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines, l := startBodyCluster(t, 1)
		c.mustPropose(l, "x")
		clustertest.Pause(time.Minute)
		before := machines[l].fullChecks.Load()
		if before == 0 {
			t.Error("no reclaim check ran")
		}
		clustertest.Pause(10 * time.Minute)
		if after := machines[l].fullChecks.Load(); after != before {
			t.Errorf("%d reclaim checks ran while idle", after-before)
		}
		c.mustPropose(l, "y")
		clustertest.Pause(time.Minute)
		if after := machines[l].fullChecks.Load(); after == before {
			t.Error("no reclaim check ran after new activity")
		}
	})
}

func TestIsSnapshotWorthwhile(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name                                      string
		heldMiB, logMiB, recentGrowthMiB, bodyMiB int64
		want                                      bool
	}{
		{"an empty group", 0, 0, 0, 0, false},
		{"snapshots hold too little", 16, 0, 0, 0, false},
		{"a drained queue", 17, 0, 0, 0, true},
		{"a drained queue that was never in a snapshot", 0, 17, 0, 0, true},
		{"a queue that has just been filled", 0, 200, 0, 200, false},
		{"a queue that is more than half drained", 0, 200, 0, 90, true},
		{"a queue that is not drained enough", 0, 200, 0, 95, false},
		{"a deep queue beside a drained one", 100, 10, 0, 10_000, true},
		{"a deep queue that is being filled", 0, 200, 0, 10_000, false},
		{"a busy group", 100, 100, 13, 0, false},
		{"a lightly loaded group", 100, 100, 12, 0, true},
		{"a busy group that could reclaim much", 257, 100, 100, 10_000, true},
	} {
		if got := isSnapshotWorthwhile(c.heldMiB*mib, c.logMiB*mib, c.recentGrowthMiB*mib, c.bodyMiB*mib); got != c.want {
			t.Errorf("%s: isSnapshotWorthwhile = %v", c.name, got)
		}
	}
}
