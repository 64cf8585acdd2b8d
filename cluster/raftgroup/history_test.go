package raftgroup

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

func (n *memNode) copyFolder() Folder { return Folder(filepath.Join(n.dir, "overwritten")) }

func (n *memNode) saveCopy(g *Group) (string, error) {
	if n.diskFull.Load() {
		return "", syscall.ENOSPC
	}
	n.copies.Add(1)
	return string(n.copyFolder()), g.Export(n.copyFolder())
}

// savedEntries replays the copy that a node has saved, and returns its entries.
func (n *memNode) savedEntries(t *testing.T) []string {
	t.Helper()
	var j journal
	env := Environment{Node: n.id, Folder: n.copyFolder(), Fatal: func(err error) { t.Error(err) }}
	clustertest.Must(t, env.Folder.Replay(env, testGroup, false, &j, slog.New(slog.DiscardHandler)))
	return j.Entries
}

// newLostCommitCluster returns a group whose leader lacks a committed entry, "confirmed", because one replica
// was restored from an old copy. The witness is the only replica that has the entry. It is passed to
// beforeClose, and then closed.
func newLostCommitCluster(t *testing.T, useWAL bool, beforeClose func(witness *memNode)) (c *memCluster, witness, leader *memNode) {
	c = newMemCluster(t, 3, 3, false)
	c.wal = useWAL
	c.start()
	t.Cleanup(c.stop)
	witness = c.leader()
	c.mustPropose(witness, "shared")
	c.waitConverged(witness)
	absent, restored := c.others(witness)[0], c.others(witness)[1]
	c.close(restored)
	backupDir := filepath.Join(t.TempDir(), "old")
	clustertest.Must(t, os.CopyFS(backupDir, os.DirFS(restored.dir)))
	clustertest.Must(t, c.open(restored))
	c.close(absent)
	c.mustPropose(witness, "confirmed")
	beforeClose(witness)
	c.close(restored)
	c.close(witness)
	restored.dir = backupDir
	clustertest.Must(t, errors.Join(c.open(absent), c.open(restored)))
	leader = c.leader(absent, restored)
	c.mustPropose(leader, "later")
	return c, witness, leader
}

func checkCopySaved(t *testing.T, witness *memNode) {
	t.Helper()
	if got := witness.savedEntries(t); !slices.Equal(got, []string{"shared", "confirmed"}) || witness.copies.Load() != 1 {
		t.Errorf("%d copies were saved, the last with %q", witness.copies.Load(), got)
	}
}

func TestCommittedEntriesSavedBeforeOverwrite(t *testing.T) {
	t.Parallel()
	for _, wal := range []bool{true, false} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			c, witness, leader := newLostCommitCluster(t, wal, func(*memNode) {})
			clustertest.Must(t, c.open(witness))
			c.waitConverged(leader)
			c.mustProposeMany(leader, "e", 5)
			c.waitConverged(leader)
			checkCopySaved(t, witness)
		})
	}
}

func TestCommittedMarkSurvivesCrash(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		var mark []byte
		c, witness, leader := newLostCommitCluster(t, true, func(w *memNode) {
			clustertest.Pause(2 * committedEvery)
			mark, _ = os.ReadFile(w.group.committedPath())
		})
		clustertest.Must(t, os.WriteFile(filepath.Join(Folder(witness.dir).Dir(testGroup), committedFile), mark, 0o600))
		clustertest.Must(t, c.open(witness))
		c.waitConverged(leader)
		checkCopySaved(t, witness)
	})
}

func TestNoOverwriteUntilCopyIsSaved(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, witness, leader := newLostCommitCluster(t, true, func(*memNode) {})
		witness.diskFull.Store(true)
		clustertest.Must(t, c.open(witness))
		clustertest.Pause(30 * time.Second)
		witness.diskFull.Store(false)
		c.waitConverged(leader)
		checkCopySaved(t, witness)
	})
}

func TestContradictedSnapshotIsSavedAndDamaged(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, witness, _ := newLostCommitCluster(t, true, func(w *memNode) { clustertest.Must(t, w.group.Snapshot(t.Context())) })
		clustertest.Must(t, c.open(witness))
		c.eventually("the witness is marked as damaged", func() bool { return errors.Is(witness.group.Damaged(), ErrDiverged) })
		checkCopySaved(t, witness)
	})
}

// A replica that was restored from an old copy can vote twice in a term, so two leaders can append different
// entries with the same index and term.
func TestSameTermConflictIsReplaced(t *testing.T) {
	t.Parallel()
	for name, committed := range map[string]bool{"committed": true, "uncommitted": false} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c := newMemCluster(t, 2, 2, false)
				b := c.nodes[1]
				seedSnapshot(t, b, 20, 3)
				clustertest.Must(t, c.open(b))
				defer c.stop()
				l := c.scriptedLeader(b, 4)
				defer l.Close()
				send := func(text string, commit uint64) bool {
					entry := &raft.Log{Index: 21, Term: 4, Data: []byte(text), AppendedAt: time.Unix(int64(len(text)), 0)}
					a := raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
						Term: 4, PrevLogEntry: 20, PrevLogTerm: 3, Entries: []*raft.Log{entry}, LeaderCommitIndex: commit}
					var r raft.AppendEntriesResponse
					return l.AppendEntries("", raft.ServerAddress(b.id), &a, &r) == nil && r.Success
				}
				send("first", map[bool]uint64{true: 21}[committed])
				clustertest.Pause(time.Second)
				c.close(b)
				clustertest.Must(t, c.open(b))
				c.eventually("the second leader's entry to be applied", func() bool { return send("second", 21) && b.group.AppliedIndex() == 21 })
				if got, _ := b.machine.Read(); !slices.Equal(got, []string{"second"}) || (b.copies.Load() == 1) != committed {
					t.Errorf("applied %q, and saved %d copies", got, b.copies.Load())
				}
			})
		})
	}
}

// checkRequest passes a request to checkHistory only.
func (n *memNode) checkRequest(cmd any, prevAppendTime time.Time) error {
	return n.group.checkHistory(n.group.raft.Load(), cmd, prevAppendTime)
}

func TestCheckHistoryDetectsConflicts(t *testing.T) {
	t.Parallel()
	type request func(last raft.Log) any
	appendRequest := func(change func(l *raft.Log, a *raft.AppendEntriesRequest)) request {
		return func(l raft.Log) any {
			a := &raft.AppendEntriesRequest{Term: l.Term, PrevLogEntry: l.Index - 1, PrevLogTerm: l.Term, Entries: []*raft.Log{&l}}
			change(&l, a)
			return a
		}
	}
	var prevAppendTime time.Time
	usePrevEntry := func(a *raft.AppendEntriesRequest, l *raft.Log, appendTimeOffset time.Duration) {
		a.PrevLogEntry, a.Entries = l.Index, nil
		prevAppendTime = l.AppendedAt.Add(appendTimeOffset)
	}
	snapshotRequest := func(indexOffset uint64, termOffset int) request {
		return func(l raft.Log) any {
			return &raft.InstallSnapshotRequest{Term: l.Term + 1, LastLogIndex: l.Index + indexOffset, LastLogTerm: uint64(int(l.Term) + termOffset)}
		}
	}
	for name, q := range map[string]struct {
		request
		wantConflict bool
	}{
		"the same entry":                       {appendRequest(func(*raft.Log, *raft.AppendEntriesRequest) {}), false},
		"an entry of an earlier leader":        {appendRequest(func(l *raft.Log, a *raft.AppendEntriesRequest) { l.Term--; a.Term-- }), false},
		"an entry of a later leader":           {appendRequest(func(l *raft.Log, a *raft.AppendEntriesRequest) { l.Term++; a.Term++ }), true},
		"a second leader in the term":          {appendRequest(func(l *raft.Log, _ *raft.AppendEntriesRequest) { l.AppendedAt = l.AppendedAt.Add(1) }), true},
		"the same previous entry":              {appendRequest(func(l *raft.Log, a *raft.AppendEntriesRequest) { usePrevEntry(a, l, 0) }), false},
		"a different previous entry":           {appendRequest(func(l *raft.Log, a *raft.AppendEntriesRequest) { usePrevEntry(a, l, 1) }), true},
		"a snapshot of the same entry":         {snapshotRequest(0, 0), false},
		"a later snapshot":                     {snapshotRequest(9, 1), false},
		"a snapshot of another entry":          {snapshotRequest(0, 1), true},
		"a longer snapshot of an earlier term": {snapshotRequest(9, -1), true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, wal := range []bool{true, false} {
				clustertest.RunWithFakeClock(t, func(t *testing.T) {
					c := newMemCluster(t, 3, 3, false)
					c.wal, c.cache = wal, -1 // the follower compares what it has stored
					c.start()
					defer c.stop()
					leader := c.leader()
					clustertest.Pause(123 * time.Nanosecond)
					c.mustPropose(leader, "e")
					clustertest.Pause(3 * time.Second)
					var last raft.Log
					clustertest.Must(t, leader.group.stores.log.GetLog(leader.group.LastIndex(), &last))
					if last.AppendedAt.Nanosecond()%1000 != 123 {
						t.Fatalf("wal %v: the log rounds the append time of an entry to %v", wal, last.AppendedAt)
					}
					n := c.others(leader)[0]
					prevAppendTime = time.Time{}
					cmd := q.request(last)
					err := n.checkRequest(cmd, prevAppendTime)
					if errors.Is(err, ErrDamaged) != q.wantConflict || (n.copies.Load() == 1) != q.wantConflict {
						t.Errorf("wal %v: %d copies, err = %v", wal, n.copies.Load(), err)
					}
				})
			}
		})
	}
}

func TestUncommittedTailOverwrittenWithoutCopy(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, oldLeader := newConvergedCluster(t)
		defer c.stop()
		c.net.isolate(oldLeader.id, true)
		if _, err := propose(oldLeader.group, "never committed"); err == nil {
			t.Fatal("committed without a majority")
		}
		c.close(oldLeader)
		next := c.leader()
		c.mustProposeMany(next, "f", 3)
		c.net.isolate(oldLeader.id, false)
		clustertest.Must(t, c.open(oldLeader))
		c.waitConverged(next)
		if n := oldLeader.copies.Load(); n != 0 {
			t.Errorf("%d copies were saved", n)
		}
	})
}

// A snapshot does not store the entries' timestamps, but the trailing entries in the log still have them.
func TestSameTermConflictDetectedWithinSnapshot(t *testing.T) {
	t.Parallel()
	for name, appendTimeOffset := range map[string]time.Duration{"the same leader": 0, "another leader": 1} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, leader := newConvergedCluster(t)
				defer c.stop()
				n := c.others(leader)[0]
				clustertest.Must(t, n.group.Snapshot(t.Context()))
				var last raft.Log
				clustertest.Must(t, n.group.stores.log.GetLog(n.group.LastIndex(), &last))
				next := &raft.Log{Index: last.Index + 1, Term: last.Term}
				a := &raft.AppendEntriesRequest{Term: last.Term, PrevLogEntry: last.Index, PrevLogTerm: last.Term, Entries: []*raft.Log{next}}
				err := n.checkRequest(a, last.AppendedAt.Add(appendTimeOffset))
				if conflict := appendTimeOffset != 0; errors.Is(err, ErrDamaged) != conflict || (n.copies.Load() == 1) != conflict {
					t.Errorf("%d copies, err = %v", n.copies.Load(), err)
				}
			})
		})
	}
}
