package raftgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/internal/longtest"
)

// faultyDisk simulates a disk that is full while full is set. The write that brings writesLeft to zero sets
// full for five seconds.
type faultyDisk struct {
	writesLeft     atomic.Int64
	full           atomic.Bool
	rejectedWrites atomic.Int64
}

func (d *faultyDisk) write() error {
	if d.writesLeft.Add(-1) == 0 {
		d.full.Store(true)
		time.AfterFunc(5*time.Second, func() { d.full.Store(false) })
	}
	if !d.full.Load() {
		return nil
	}
	d.rejectedWrites.Add(1)
	return &fs.PathError{Op: "write", Path: LogFile, Err: syscall.ENOSPC}
}

// faultyLog is a log on a faultyDisk. A rejected write changes nothing.
type faultyLog struct {
	groupLog
	disk *faultyDisk
}

func (l faultyLog) StoreLogs(logs []*raft.Log) error {
	if err := l.disk.write(); err != nil {
		return err
	}
	return l.groupLog.StoreLogs(logs)
}

func (l faultyLog) DeleteRange(first, last uint64) error {
	if err := l.disk.write(); err != nil {
		return err
	}
	return l.groupLog.DeleteRange(first, last)
}

// useFaultyDisk restarts a node's Raft with its log on d.
func useFaultyDisk(t *testing.T, n *memNode, d *faultyDisk) {
	t.Helper()
	n.group.endRun(false)
	n.group.stores.log = faultyLog{n.group.stores.log, d}
	clustertest.Must(t, n.group.startRun(true))
}

// newDivergedCluster returns a cluster of three in which only b has a long uncommitted tail, and c is behind
// a. Only b is running.
func newDivergedCluster(t *testing.T) (c *memCluster, disk *faultyDisk) {
	c = newMemCluster(t, 3, 3, true)
	for i, k := range []struct{ last, term uint64 }{{11, 3}, {50, 2}, {10, 1}} {
		n := c.nodes[i]
		env := Environment{Node: n.id, Folder: Folder(n.dir), Fatal: func(err error) { t.Error(err) }}
		s, err := openStores(env, testGroup, true, quietLog())
		clustertest.Must(t, err)
		seedLog(t, s, c.opts.Bootstrap, 10, 1)
		for i := uint64(11); i <= k.last; i++ {
			clustertest.Must(t, s.log.StoreLog(&raft.Log{Index: i, Term: k.term, Data: []byte("new")}))
		}
		clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, k.term))
		clustertest.Must(t, s.close())
	}
	clustertest.Must(t, c.open(c.nodes[1]))
	disk = new(faultyDisk)
	useFaultyDisk(t, c.nodes[1], disk)
	return c, disk
}

// A replica whose tail was deleted just before its disk filled up must neither claim that tail in an election
// nor wait for entries after it.
func TestFullDiskAfterTruncationResetsLastIndex(t *testing.T) {
	t.Parallel()
	for _, leaderDies := range []bool{false, true} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			c, disk := newDivergedCluster(t)
			defer c.stop()
			a, b, lagging := c.nodes[0], c.nodes[1], c.nodes[2]
			disk.writesLeft.Store(2) // the first write is the deletion
			clustertest.Must(t, c.open(a))
			c.eventually("the disk has been full", func() bool { return disk.rejectedWrites.Load() > 0 })
			if leaderDies {
				c.close(a)
			}
			clustertest.Must(t, c.open(lagging))
			l := c.leader()
			c.mustPropose(l, "x")
			c.waitConverged(l)
			if got := b.group.LastIndex(); got >= 50 {
				t.Errorf("LastIndex = %d, want less than 50", got)
			}
		})
	}
}

// newFaultyLeaderCluster starts a cluster of three whose leader's log is on a faultyDisk.
func newFaultyLeaderCluster(t *testing.T) (c *memCluster, l *memNode, disk *faultyDisk) {
	c, first, others := newSlowTimerCluster(t)
	l, disk = others[0], new(faultyDisk)
	useFaultyDisk(t, l, disk)
	c.eventually("the leadership transfer", func() bool {
		_ = first.group.TransferTo(t.Context(), l.id)
		_, leads := l.group.LeadingTerm()
		return leads
	})
	return c, l, disk
}

// Raft keeps using a configuration that it could not store. No log has it, so no later entry would correct
// it.
func TestUnstoredConfigurationIsDiscarded(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, disk := newFaultyLeaderCluster(t)
		defer c.stop()
		others := c.others(l)
		disk.full.Store(true)
		if err := l.group.RemoveServer(t.Context(), others[0].id, 0); err == nil {
			t.Fatal("RemoveServer succeeded on a full disk")
		}
		next := c.leader(others...)
		disk.full.Store(false)
		c.mustPropose(next, "x")
		c.waitConverged(next)
		if v := l.group.raft.Load().voters(); len(v) != 3 {
			t.Errorf("voters = %v, want all three", v)
		}
	})
}

// A leader with a full disk must yield. Otherwise it would be reelected repeatedly, because it has all
// entries and campaigns first.
func TestLeaderWithFullDiskIsReplaced(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, disk := newFaultyLeaderCluster(t)
		defer c.stop()
		_, term, _ := l.group.Leader()
		disk.full.Store(true)
		_, _ = propose(l.group, "rejected")
		begin := time.Now()
		next := c.leader(c.others(l)...)
		if _, currentTerm, _ := next.group.Leader(); time.Since(begin) > c.heartbeat || currentTerm > term+1 {
			t.Errorf("%s leads after %s and %d new terms", next.id, time.Since(begin), currentTerm-term)
		}
		c.mustPropose(next, "x")
	})
}

// Whichever metadata write first hits a full disk, on one node or on all, no confirmed entry is lost, and the
// group recovers when space is available.
func TestFullDiskAtEachMetadataWrite(t *testing.T) {
	t.Parallel()
	step := 1
	if !longtest.Enabled() {
		step = 6
	}
	for _, disks := range []int{1, 3} {
		rejected := true
		nthWrite := 1
		for ; rejected; nthWrite += step {
			clustertest.RunWithFakeClock(t, func(t *testing.T) { rejected = runWithFullDiskAt(t, disks, nthWrite) })
		}
		if nthWrite < 4 {
			t.Errorf("with %d disks, the scenario ended before write %d, want more writes", disks, nthWrite-step)
		}
	}
}

// runWithFullDiskAt fills the disks of some nodes at their nth write, while an isolated leader has
// uncommitted entries that it must discard. It reports whether any write was rejected.
func runWithFullDiskAt(t *testing.T, disks, nthWrite int) (rejected bool) {
	c, l := startMemCluster(t, 3, 3, true)
	var faultyDisks []*faultyDisk
	for _, n := range append([]*memNode{l}, c.others(l)...)[:disks] {
		d := new(faultyDisk)
		d.writesLeft.Store(int64(nthWrite))
		useFaultyDisk(t, n, d)
		faultyDisks = append(faultyDisks, d)
	}
	var confirmed []string
	proposeUntilConfirmed := func(text string) {
		c.eventually(text, func() bool {
			for _, n := range c.nodes {
				if _, leads := n.group.LeadingTerm(); !leads || c.net.disconnected[n.id] {
					continue
				}
				if _, err := propose(n.group, text); err == nil {
					confirmed = append(confirmed, text)
					return true
				}
			}
			return false
		})
	}
	proposeUntilConfirmed("before")
	oldLeader := c.leader()
	c.net.isolate(oldLeader.id, true)
	for i := range 3 {
		oldLeader.group.Propose(fmt.Appendf(nil, "never%d", i), func(any, error) {})
	}
	for i := range 3 {
		proposeUntilConfirmed(fmt.Sprint("meanwhile", i))
	}
	c.net.isolate(oldLeader.id, false)
	proposeUntilConfirmed("after")
	clustertest.Pause(time.Minute)
	proposeUntilConfirmed("at last")
	c.waitConverged(c.leader())
	got, _ := oldLeader.machine.Read()
	for _, text := range confirmed {
		if !slices.Contains(got, text) {
			t.Errorf("full at write %d of %d disks: %s is lost", nthWrite, disks, text)
		}
	}
	return slices.ContainsFunc(faultyDisks, func(d *faultyDisk) bool { return d.rejectedWrites.Load() > 0 })
}

// A gap in the log counts as damage, because entries that this replica may have acknowledged are missing. It
// is not fatal, because the other replicas have those entries.
func TestLogGapIsDamage(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, true)
		c.mustProposeMany(l, "e", 10)
		c.waitConverged(l)
		damaged := c.others(l)[0]
		last := damaged.group.LastIndex()
		c.close(damaged)
		s, err := openStores(Environment{Node: damaged.id, Folder: Folder(damaged.dir), Fatal: func(err error) { t.Error(err) }}, testGroup, true, quietLog())
		clustertest.Must(t, err)
		clustertest.Must(t, s.log.StoreLog(&raft.Log{Index: last + 40, Term: 9, Data: []byte("x")}))
		clustertest.Must(t, s.close())
		if err := c.open(damaged); !errors.Is(err, ErrDamaged) {
			t.Fatalf("open = %v, want ErrDamaged", err)
		}
		c.rebuild(damaged)
		c.waitRebuilt(damaged)
		c.waitConverged(l)
	})
}
