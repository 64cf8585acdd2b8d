package raftgroup

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

// laggingFollowerTest has a leader whose state is large, and whose follower needs entries before the trailing ones.
type laggingFollowerTest struct {
	*memCluster
	leader   *Group
	machine  *bodyMachine
	wal      *raftlog.WAL // the leader's
	follower string
}

const neededIndex, trailingEntriesOfTest = 50, 20

func runWithLaggingFollower(t *testing.T, test func(*testing.T, laggingFollowerTest)) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines := newMemCluster(t, 3, 3, false), map[*memNode]*bodyMachine{}
		c.background = background.New(vfs.OS{})
		c.background.SetUrgent(false)
		c.limits.QueueTrailingEntries = trailingEntriesOfTest
		c.wrapMachine = func(n *memNode) Machine {
			machines[n] = &bodyMachine{journal: n.machine, dir: t.TempDir()}
			return machines[n]
		}
		c.start()
		defer c.stop()

		l := c.leader()
		c.mustProposeMany(l, strings.Repeat("x", 1000), 200)
		c.waitConverged(l)
		machines[l].bodyBytes.Store(1 << 20)
		follower := c.others(l)[0].id
		c.net.neededIndexes.Store(follower, uint64(neededIndex))
		test(t, laggingFollowerTest{c, l.group, machines[l], l.wal, follower})
	})
}

func (l laggingFollowerTest) hasOnlyTrailingEntries() bool {
	s := l.leader.Stats()
	return s.LastIndex-s.FirstIndex+1 == trailingEntriesOfTest
}

func TestLeaderKeepsEntriesUntilFollowerHasThem(t *testing.T) {
	runWithLaggingFollower(t, func(t *testing.T, l laggingFollowerTest) {
		clustertest.Must(t, l.leader.Snapshot(t.Context()))
		clustertest.Pause(3 * reclaimEvery)
		if first := l.leader.Stats().FirstIndex; first != neededIndex {
			t.Fatalf("the log begins at %d, and the follower needs %d", first, neededIndex)
		}

		l.net.neededIndexes.Delete(l.follower)
		clustertest.Pause(3 * reclaimEvery)
		if !l.hasOnlyTrailingEntries() {
			t.Errorf("after the follower has caught up: %+v", l.leader.Stats())
		}
	})
}

func TestLeaderKeepsNoEntriesIfSnapshotIsCheaper(t *testing.T) {
	runWithLaggingFollower(t, func(t *testing.T, l laggingFollowerTest) {
		l.machine.bodyBytes.Store(200 << 10)
		clustertest.Must(t, l.leader.Snapshot(t.Context()))
		if !l.hasOnlyTrailingEntries() {
			t.Errorf("%+v", l.leader.Stats())
		}
	})
}

func TestKeptEntriesStayWhenDiskIsShort(t *testing.T) {
	runWithLaggingFollower(t, func(t *testing.T, l laggingFollowerTest) {
		clustertest.Must(t, l.leader.Snapshot(t.Context()))
		l.background.SetUrgent(true)
		l.leader.Reclaim(t.Context(), Shortage{GainMin: 1 << 30, FreeBytes: func() int64 { return 0 }})
		if first := l.leader.Stats().FirstIndex; first != neededIndex {
			t.Errorf("the log begins at %d", first)
		}
	})
}

func TestKeptEntriesAreDeletedWhenWALHasTooManyFiles(t *testing.T) {
	runWithLaggingFollower(t, func(t *testing.T, l laggingFollowerTest) {
		clustertest.Must(t, l.leader.Snapshot(t.Context()))

		l.leader.unpinWAL() // as for a signal from before the snapshot
		if first := l.leader.Stats().FirstIndex; first != neededIndex {
			t.Fatalf("with few files, the log begins at %d", first)
		}

		// Another group fills files, which the WAL releases only in order.
		other, err := l.wal.Group(testGroup + 1)
		clustertest.Must(t, err)
		for index := uint64(1); l.leader.Stats().FirstIndex == neededIndex; index++ {
			if index > 40 {
				t.Fatalf("the entries still pin the WAL: %+v", l.wal.Stats())
			}
			clustertest.Must(t, other.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, 1<<20)}))
			synctest.Wait()
		}
	})
}

func TestLeaderKeepsLastEntryOfSnapshot(t *testing.T) {
	runWithLaggingFollower(t, func(t *testing.T, l laggingFollowerTest) {
		l.net.neededIndexes.Delete(l.follower)
		clustertest.Must(t, l.leader.Snapshot(t.Context()))
		s := l.leader.Stats()

		// Raft asks for this if the group has written more than its trailing entries during the snapshot.
		if last := l.leader.limitCompaction(l.leader.raft.Load(), s.FirstIndex, s.LastIndex); last != s.LastIndex-1 {
			t.Errorf("the log is compacted through %d, and the snapshot ends at %d", last, s.LastIndex)
		}
	})
}
