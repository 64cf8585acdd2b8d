package raftgroup

import (
	"io"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/internal/tuning"
	"warren/storage/segment"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

const (
	storedMessages, storedMessageBytes = 200, 10_000
	storedBytes                        = storedMessages * storedMessageBytes
)

// segmentMachine is a journal whose snapshots link real segments.
type segmentMachine struct {
	*journal
	sync.Mutex
	folder        *segment.Folder
	store         *segment.Store
	failSnapshots atomic.Bool
}

func (m *segmentMachine) Arrived(uint64)            {}
func (m *segmentMachine) Damaged(err error)         { panic(err) }
func (m *segmentMachine) Segments() *segment.Folder { return m.folder }
func (m *segmentMachine) LinkedBytes() int64        { return m.folder.Bytes() }

func (m *segmentMachine) BodyBytes() int64 {
	m.Lock()
	defer m.Unlock()
	return m.store.Total()
}

func (m *segmentMachine) Snapshot() (Snapshot, error) {
	if m.failSnapshots.Load() {
		return nil, clustertest.Err
	}
	m.Lock()
	defer m.Unlock()
	return segmentSnapshot{m.store.View()}, nil
}

type segmentSnapshot struct{ *segment.View }

func (s segmentSnapshot) WriteTo(w io.Writer) (int64, error) {
	err := s.Save()
	for _, f := range s.Files() {
		if err == nil {
			err = w.(*snapshot.Sink).Link(f.Name, f.Path, f.Bytes, f.ID)
		}
	}
	return 0, err
}

// runWithSparseSegments runs a test on a group whose snapshot links 20 files, of which 30 % is unused.
func runWithSparseSegments(t *testing.T, test func(*testing.T, *Group, *segmentMachine)) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		index := segment.IndexOptions{Weigh: func([]byte) uint32 { return 0 }}
		pager := segment.NewPager(vfs.OS{}, 1<<30, math.MaxInt64, index, slog.New(slog.DiscardHandler))
		defer pager.Close()
		pager.Tune(tuning.Limits{ChunkBytes: storedMessageBytes})
		pager.FitDisk(128 * 10 * storedMessageBytes)
		folder, err := pager.Folder(t.TempDir())
		clustertest.Must(t, err)
		m := &segmentMachine{folder: folder}
		m.store = folder.NewStore(m)
		c := newMemCluster(t, 1, 1, false)
		c.wrapMachine = func(n *memNode) Machine {
			m.journal = n.machine
			return m
		}
		c.start()
		defer c.stop()
		l := c.leader()
		c.mustProposeMany(l, "publish", 2*trailingEntriesMin)
		m.Lock()
		for seq := range uint64(storedMessages) {
			m.store.Put(1, seq, 0, 0, 0, make([]byte, storedMessageBytes))
		}
		m.Unlock()
		clustertest.Must(t, l.group.Snapshot(t.Context()))
		m.Lock()
		for seq := uint64(0); seq < storedMessages; seq += 10 {
			m.store.Drop(1, seq, seq+2)
		}
		m.Unlock()
		test(t, l.group, m)
	})
}

func alarmWith(freeBytes int64) Shortage {
	return Shortage{Alarm: true, FreeBytes: func() int64 { return freeBytes }}
}

func diskBytes(t *testing.T, g *Group, m *segmentMachine) int64 {
	t.Helper()
	use, err := g.measureDiskUse(m)
	clustertest.Must(t, err)
	return m.LinkedBytes() + use.heldBytes
}

func TestReclaimFreesMoreThanItsWorkingSpace(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, m *segmentMachine) {
		for range 20 {
			g.Reclaim(t.Context(), alarmWith(storedBytes/10))
		}
		if got := diskBytes(t, g, m); got > storedBytes*72/100 {
			t.Errorf("%d bytes on disk for %d of messages", got, m.BodyBytes())
		}
	})
}

func TestReclaimWithoutAlarmLeavesDenseFiles(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, _ *segmentMachine) {
		s := alarmWith(storedBytes)
		s.Alarm = false
		if g.Reclaim(t.Context(), s).Progressed {
			t.Error("files were compacted")
		}
	})
}

func TestReclaimKeepsOriginalsAndFreeSpaceWhileSnapshotsFail(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, m *segmentMachine) {
		const free = storedBytes / 4
		before := diskBytes(t, g, m)
		m.failSnapshots.Store(true)
		for range 20 {
			g.Reclaim(t.Context(), alarmWith(free))
		}
		if written := diskBytes(t, g, m) - before; written <= 0 || written > free*3/4 {
			t.Errorf("the files grew by %d bytes, with %d free", written, free)
		}
		if linked, err := g.stores.snapshots.LinkedBytes(); linked != before {
			t.Errorf("the snapshot links %d of %d bytes, %v", linked, before, err)
		}
	})
}

func TestReplacementMustBeSmallerAndNewer(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, _ *segmentMachine) {
		for _, c := range []struct {
			name     string
			follower FullFollower
			want     bool
		}{
			{"the messages do not fit", FullFollower{1, storedBytes / 2}, false},
			{"the follower may be part of the majority", FullFollower{g.AppliedIndex(), 2 * storedBytes}, false},
			{"the messages fit after a compaction", FullFollower{1, storedBytes * 8 / 10}, true},
		} {
			if got := g.PrepareReplacement(t.Context(), c.follower, alarmWith(1<<30).FreeBytes); got != c.want {
				t.Errorf("%s: PrepareReplacement = %v", c.name, got)
			}
		}
	})
}

func TestReplacementIsNotAReplayOfTheWholeLog(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, _ *segmentMachine) {
		ready := g.PrepareReplacement(t.Context(), FullFollower{1, 2 * storedBytes}, alarmWith(1<<30).FreeBytes)
		if first := g.Stats().FirstIndex; !ready || first == 1 {
			t.Errorf("PrepareReplacement = %v, and the log starts at %d", ready, first)
		}
	})
}

func TestReclaimKeepsEntriesThatNoSnapshotCovers(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 1)
		c.mustProposeMany(l, "covered", 20)
		clustertest.Must(t, l.group.Snapshot(t.Context()))
		covered := l.group.AppliedIndex()
		c.mustProposeMany(l, "later", 40)
		l.group.Reclaim(t.Context(), alarmWith(0))
		if first := l.group.Stats().FirstIndex; first != covered {
			t.Errorf("the log starts at %d, and the snapshot ends at %d", first, covered)
		}
	})
}

func TestReclaimKeepsEntriesUntilAllReplicasHaveThem(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 3)
		absent := c.others(l)[0]
		c.close(absent)
		c.mustProposeMany(l, "e", 40)
		l.group.Reclaim(t.Context(), alarmWith(1<<30))
		if first := l.group.Stats().FirstIndex; first != 1 {
			t.Errorf("the log starts at %d while a replica is absent", first)
		}
		clustertest.Must(t, c.open(absent))
		c.waitConverged(l)
		clustertest.Pause(peerIndexRetry)
		l.group.Reclaim(t.Context(), alarmWith(1<<30))
		if s := l.group.Stats(); s.LastIndex-s.FirstIndex+1 != trailingEntriesMin {
			t.Errorf("the log has entries %d to %d, want the last %d", s.FirstIndex, s.LastIndex, trailingEntriesMin)
		}
	})
}

func TestReclaimKeepsOnlyWhatAnAbsentReplicaHasMissed(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 3)
		c.mustProposeMany(l, "received", 60)
		c.waitConverged(l)
		received := l.group.Stats().LastIndex
		l.group.Reclaim(t.Context(), alarmWith(0)) // without room for a snapshot

		c.close(c.others(l)[0])
		c.mustProposeMany(l, "missed", 40)
		l.group.Reclaim(t.Context(), alarmWith(1<<30))
		if first := l.group.Stats().FirstIndex; first != received+1-trailingEntriesMin {
			t.Errorf("the log starts at %d, and the absent replica has the entries up to %d", first, received)
		}
	})
}

func TestSnapshotWaitsForTheCopyThatAFullDiskPrevented(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 1)
		c.mustPropose(l, "confirmed")
		g := l.group
		g.env.SaveCopy = func(*Group) (string, error) { return "", clustertest.Err }
		mark := g.committed.get()
		term := mark.term + 1
		for _, request := range []any{
			&raft.AppendEntriesRequest{Term: term, PrevLogEntry: mark.index, PrevLogTerm: term},
			&raft.InstallSnapshotRequest{Term: term, LastLogIndex: mark.index + 100, LastLogTerm: term},
		} {
			if g.checkHistory(g.raft.Load(), request, time.Time{}) == nil || !g.IsAhead() {
				t.Errorf("after %T, the only copy may be lost", request)
			}
		}
	})
}

func TestRebuildMarkerNeedsNoSpace(t *testing.T) {
	dir := t.TempDir()
	clustertest.Must(t, createEmptyMarker(dir))
	if marker, err := readRebuildMarker(dir); marker.step != stepDrop {
		t.Errorf("marker = %+v, %v", marker, err)
	}
}

// dropMore leaves 30 % of each file in use.
func (m *segmentMachine) dropMore() {
	m.Lock()
	defer m.Unlock()
	for seq := uint64(0); seq < storedMessages; seq += 10 {
		m.store.Drop(1, seq+3, seq+6)
	}
}

func TestReclaimWithoutAlarmTakesNoSnapshotForASmallGain(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, m *segmentMachine) {
		m.dropMore()
		before := g.Stats().Snapshots
		g.Reclaim(t.Context(), Shortage{GainMin: 10 * storedBytes, FreeBytes: alarmWith(1 << 30).FreeBytes})
		if g.Stats().Snapshots != before {
			t.Error("a snapshot was taken")
		}
	})
}

func TestReclaimWithoutAlarmStopsCopyingWhileABackupKeepsTheOriginals(t *testing.T) {
	for name, s := range map[string]Shortage{
		"within the margin": {GainMin: 1},
		"on a short disk":   {Alarm: true, CopyBytesMax: func() int64 { return storedBytes }},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSparseSegments(t, func(t *testing.T, g *Group, m *segmentMachine) {
				backup, err := m.Snapshot()
				clustertest.Must(t, err)
				m.dropMore()
				step := func(freeBytes int64) bool {
					s.FreeBytes = alarmWith(freeBytes).FreeBytes
					return g.Reclaim(t.Context(), s).Progressed
				}
				step(storedBytes / 10)
				if step(storedBytes) {
					t.Error("further files were copied")
				}
				backup.Release()
				if !step(storedBytes) {
					t.Error("no file was copied after the backup")
				}
			})
		})
	}
}
