package raftgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// newClusterAfterLeave returns a cluster of four in which one node was removed and has called Leave.
func newClusterAfterLeave(t *testing.T) (c *memCluster, leader, left *memNode) {
	c = newMemCluster(t, 4, 4, false)
	c.start()
	leader = c.leader()
	c.mustProposeMany(leader, "e", 10)
	c.waitConverged(leader)
	left = c.others(leader)[0]
	clustertest.Must(t, leader.group.RemoveServer(t.Context(), left.id, 0))
	c.close(left)
	left.openWAL(t, true, 0)
	env := Environment{Folder: Folder(left.dir), WAL: left.wal, Fatal: func(err error) { t.Error(err) }}
	for range 2 { // as after a crash during the first call
		clustertest.Must(t, Folder(left.dir).Leave(env, testGroup, leader.group.log))
	}
	left.closeWAL(t)
	return c, leader, left
}

func TestLeaveKeepsOnlyTermAndVote(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		c, _, left := newClusterAfterLeave(t)
		defer c.stop()
		if f := Folder(left.dir); !f.HasLeft(testGroup) {
			t.Error("HasLeft = false, want true")
		}
		if _, _, known, err := Folder(left.dir).Logs(); err != nil || len(known) != 0 {
			t.Errorf("known groups = %v, %v, want none", known, err)
		}
		if !exists(filepath.Join(c.folder(left), stableFile)) {
			t.Error("the stable store was deleted")
		}
		snapshots, err := os.ReadDir(filepath.Join(c.folder(left), snapshotsDir))
		if len(snapshots) != 0 {
			t.Errorf("snapshots = %v, %v, want none", snapshots, err)
		}
		left.openWAL(t, true, 0)
		defer left.closeWAL(t)
		log, err := left.wal.Group(testGroup)
		clustertest.Must(t, err)
		if last, err := log.LastIndex(); last != 0 || err != nil {
			t.Errorf("LastIndex = %d, %v, want 0", last, err)
		}
	})
}

// A candidate that missed both the node's removal and its return still requests the node's vote.
func TestReturningNodeVotesOnlyAfterCatchUp(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		c, leader, left := newClusterAfterLeave(t)
		defer c.stop()
		term := leader.group.Term()
		clustertest.Must(t, c.open(left))
		if left.group.Term() < term {
			t.Errorf("term = %d, want at least %d", left.group.Term(), term)
		}
		clustertest.Pause(5 * time.Second)
		if left.group.health.MayVote() {
			t.Fatal("MayVote = true with an empty log")
		}
		clustertest.Must(t, leader.group.AddNonvoter(t.Context(), left.id, 0))
		c.waitRebuilt(left)
		clustertest.Must(t, leader.group.AddVoter(t.Context(), left.id, 0))
		c.waitConverged(leader)
		if Folder(left.dir).HasLeft(testGroup) {
			t.Error("HasLeft = true after rejoining")
		}
	})
}
