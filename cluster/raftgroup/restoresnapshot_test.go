package raftgroup

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/storage/snapshot"
)

// newLaggingCluster returns a cluster with a stopped node that is behind the start of the leader's log, and
// so gets a snapshot as soon as it is opened.
func newLaggingCluster(t *testing.T) (c *memCluster, leader, lagging *memNode) {
	t.Helper()
	c, leader = startMemCluster(t, 3, 3, false)
	lagging = c.others(leader)[0]
	c.mustProposeMany(leader, "first-", laggingEntries)
	c.waitConverged(leader)
	clustertest.Must(t, lagging.group.Snapshot(t.Context()))
	c.close(lagging)
	for i := range 2 { // more than the log keeps
		c.mustProposeMany(leader, fmt.Sprintf("%d-", i), 200)
		clustertest.Must(t, leader.group.Snapshot(t.Context()))
	}
	return c, leader, lagging
}

const laggingEntries = 20

// hookedMachine is a journal that calls a hook before it restores a leader's snapshot.
type hookedMachine struct {
	*journal
	mu   sync.Mutex
	hook func(r io.Reader) error // an error rejects the snapshot
}

func (p *hookedMachine) setHook(hook func(r io.Reader) error) {
	p.mu.Lock()
	p.hook = hook
	p.mu.Unlock()
}

func (p *hookedMachine) Restore(r io.Reader) error {
	p.mu.Lock()
	hook := p.hook
	p.mu.Unlock()
	if hook != nil && r.(*snapshot.Reader).Meta().Index > 2*laggingEntries { // otherwise it is the node's own snapshot
		if err := hook(r); err != nil {
			return err
		}
	}
	return p.journal.Restore(r)
}

// openHooked opens the lagging node of a cluster with a hookedMachine.
func openHooked(t *testing.T, c *memCluster, lagging *memNode, hook func(io.Reader) error) (m *hookedMachine) {
	t.Helper()
	c.wrapMachine = func(n *memNode) Machine {
		m = &hookedMachine{journal: n.machine, hook: hook}
		return m
	}
	clustertest.Must(t, c.open(lagging))
	return m
}

func checkUnchanged(t *testing.T, lagging *memNode) {
	t.Helper()
	if got, _ := lagging.machine.Read(); len(got) > laggingEntries {
		t.Errorf("the machine has %d entries, want at most %d", len(got), laggingEntries)
	}
	newest, err := lagging.group.stores.snapshots.HighestIndex()
	if err != nil || newest > lagging.group.LastIndex() {
		t.Errorf("a snapshot up to index %d was kept, but the log ends at %d; %v", newest, lagging.group.LastIndex(), err)
	}
	if err := lagging.group.Damaged(); err != nil || len(lagging.fatal) > 0 {
		t.Fatalf("damaged: %v, %d fatal errors", err, len(lagging.fatal))
	}
}

func TestFailedRestoreLeavesReplicaUnchanged(t *testing.T) {
	t.Parallel() // mostly waits for disk I/O
	for _, restoreErr := range []error{syscall.ENOSPC, clustertest.Err} {
		t.Run(restoreErr.Error(), func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, leader, lagging := newLaggingCluster(t)
				for range 2 { // it is also unchanged after a restart
					openHooked(t, c, lagging, func(io.Reader) error { return restoreErr })
					c.eventually("several restores have failed", func() bool { return lagging.group.Stats().SnapshotErrors >= 3 })
					checkUnchanged(t, lagging)
					c.close(lagging)
				}
				m := openHooked(t, c, lagging, func(io.Reader) error { return restoreErr })
				c.mustPropose(leader, "meanwhile")
				c.eventually("a restore has failed", func() bool { return lagging.group.Stats().SnapshotErrors >= 1 })
				m.setHook(nil) // restores succeed again
				c.waitConverged(leader)
				if restarts := lagging.group.Stats().Restarts; restarts > 0 || len(lagging.fatal) > 0 {
					t.Errorf("%d restarts, and %d fatal errors", restarts, len(lagging.fatal))
				}
			})
		})
	}
}

func TestSnapshotCorruptedBeforeRestoreIsResent(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader, lagging := newLaggingCluster(t)
		var once sync.Once
		openHooked(t, c, lagging, func(io.Reader) error {
			once.Do(func() { corruptSnapshotState(t, lagging) })
			return nil
		})
		c.waitConverged(leader)
		if failed := lagging.group.Stats().SnapshotErrors; failed != 1 || len(lagging.fatal) > 0 {
			t.Errorf("%d snapshots could not be restored, and %d fatal errors", failed, len(lagging.fatal))
		}
		if leftovers, err := filepath.Glob(filepath.Join(lagging.dir, "*", "snapshots", "*.damaged")); err != nil || len(leftovers) > 0 {
			t.Errorf("left behind: %q, %v", leftovers, err)
		}
	})
}

// After a restart in place, Raft assumes that the Machine has its newest snapshot. But a leader's snapshot
// may be on disk without having been restored.
func TestRestartInPlaceDiscardsUnrestoredSnapshot(t *testing.T) {
	t.Parallel()  // mostly waits for disk I/O
	for range 3 { // repeated, because the restore races with the restart
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			c, leader := newConvergedCluster(t)
			t.Cleanup(c.stop)
			lagging := c.others(leader)[0]
			c.close(lagging)
			c.applyGate = make(chan struct{})
			clustertest.Must(t, c.open(lagging))
			c.mustPropose(leader, "blocked in Apply")
			clustertest.Pause(time.Second)
			c.net.isolate(lagging.id, true)
			for i := range 2 { // more than the log keeps
				c.mustProposeMany(leader, fmt.Sprintf("%d-", i), 200)
				clustertest.Must(t, leader.group.Snapshot(t.Context()))
			}
			c.net.isolate(lagging.id, false)
			c.eventually("the leader's snapshot has arrived", func() bool {
				newest, err := lagging.group.stores.snapshots.HighestIndex()
				return err == nil && newest > 400
			})
			c.net.isolate(lagging.id, true)
			lagging.group.leadership.requestRestart(restartReason{description: "a test"})
			clustertest.Pause(time.Second)
			close(c.applyGate)
			next := c.others(leader)[1] // a new leader continues from the follower's reported index
			clustertest.Must(t, leader.group.TransferTo(clustertest.TimeoutContext(t, 10*time.Second), next.id))
			c.net.isolate(lagging.id, false)
			c.eventually("a proposal succeeds", func() bool {
				next = c.leader()
				_, err := propose(next.group, "more")
				return err == nil
			})
			c.waitConverged(next)
		})
	}
}

// corruptSnapshotMeta makes the metadata of a replica's newest snapshot unreadable.
func corruptSnapshotMeta(t *testing.T, n *memNode) {
	t.Helper()
	list, err := n.group.stores.snapshots.List()
	clustertest.Must(t, err)
	clustertest.Must(t, os.Truncate(filepath.Join(Folder(n.dir).Dir(testGroup), snapshotsDir, list[0].ID, "meta.json"), 20))
}

// Raft falls back to the previous snapshot, and panics if the log does not reach back to it.
func TestRestartInPlaceWithCorruptSnapshotStopsReplica(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 1, 1, false)
		for range 2 {
			c.mustProposeMany(l, "more than the log keeps ", 2*trailingEntries)
			clustertest.Must(t, l.group.Snapshot(t.Context()))
		}
		corruptSnapshotMeta(t, l)
		l.group.leadership.requestRestart(restartReason{description: "test"})
		c.eventually("the replica to be damaged", func() bool { return l.group.Damaged() != nil })
	})
}

// The log is contiguous from the previous snapshot, but ends before the entries that the replica has
// acknowledged.
func TestRestartInPlaceWithCorruptInstalledSnapshotStopsReplica(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader, lagging := newLaggingCluster(t)
		clustertest.Must(t, c.open(lagging))
		c.waitConverged(leader)
		corruptSnapshotMeta(t, lagging)
		lagging.group.leadership.requestRestart(restartReason{description: "test"})
		clustertest.Pause(time.Millisecond)
		c.mustPropose(leader, "after the snapshot")
		c.eventually("the replica to be damaged", func() bool { return lagging.group.Damaged() != nil })
	})
}
