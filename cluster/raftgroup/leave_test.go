package raftgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// newClusterAfterLeave returns a cluster of four in which one node was removed and has called Leave.
func newClusterAfterLeave(t *testing.T) (c *memCluster, leader, removed *memNode) {
	c = newMemCluster(t, 4, 4, false)
	c.start()
	leader = c.leader()
	c.mustProposeMany(leader, "e", 10)
	c.waitConverged(leader)
	removed = c.others(leader)[0]
	clustertest.Must(t, leader.group.RemoveServer(t.Context(), removed.id, 0))
	c.close(removed)
	removed.openWAL(t, true, 0)
	env := Environment{Folder: Folder(removed.dir), WAL: removed.wal, Fatal: func(err error) { t.Error(err) }}
	for range 2 { // as after a crash during the first call
		clustertest.Must(t, Folder(removed.dir).Leave(env, testGroup, leader.group.log))
	}
	removed.closeWAL(t)
	return c, leader, removed
}

func TestLeaveKeepsOnlyTermAndVote(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, removed := newClusterAfterLeave(t)
		defer c.stop()
		if f := Folder(removed.dir); !f.HasLeft(testGroup) {
			t.Error("HasLeft = false, want true")
		}
		if _, _, walGroups, err := Folder(removed.dir).FindLogs(); err != nil || len(walGroups) != 0 {
			t.Errorf("known groups = %v, %v, want none", walGroups, err)
		}
		if !exists(filepath.Join(c.folder(removed), stableFile)) {
			t.Error("the stable store was deleted")
		}
		snapshots, err := os.ReadDir(filepath.Join(c.folder(removed), snapshotsDir))
		if len(snapshots) != 0 {
			t.Errorf("snapshots = %v, %v, want none", snapshots, err)
		}
		removed.openWAL(t, true, 0)
		defer removed.closeWAL(t)
		log, err := removed.wal.Group(testGroup)
		clustertest.Must(t, err)
		if last, err := log.LastIndex(); last != 0 || err != nil {
			t.Errorf("LastIndex = %d, %v, want 0", last, err)
		}
	})
}

// A candidate that missed both the node's removal and its return still requests the node's vote.
func TestReturningNodeVotesOnlyAfterCatchUp(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader, removed := newClusterAfterLeave(t)
		defer c.stop()
		term := leader.group.Term()
		clustertest.Must(t, c.open(removed))
		if removed.group.Term() < term {
			t.Errorf("term = %d, want at least %d", removed.group.Term(), term)
		}
		clustertest.Pause(5 * time.Second)
		if removed.group.health.MayVote() {
			t.Fatal("MayVote = true with an empty log")
		}
		clustertest.Must(t, leader.group.AddNonvoter(t.Context(), removed.id, 0))
		c.waitRebuilt(removed)
		clustertest.Must(t, leader.group.AddVoter(t.Context(), removed.id, 0))
		c.waitConverged(leader)
		if Folder(removed.dir).HasLeft(testGroup) {
			t.Error("HasLeft = true after rejoining")
		}
	})
}
