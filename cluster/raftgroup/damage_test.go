package raftgroup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
)

// corruptInPlace flips a bit in each occurrence of text in n's files that match pattern. The files may be in
// use.
func corruptInPlace(t *testing.T, n *memNode, pattern, text string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(n.dir, pattern))
	clustertest.Must(t, err)
	found := false
	for _, name := range names {
		b, err := os.ReadFile(name)
		clustertest.Must(t, err)
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		clustertest.Must(t, err)
		for offset := 0; ; offset++ {
			next := bytes.Index(b[offset:], []byte(text))
			if next < 0 {
				break
			}
			offset += next
			_, err = f.WriteAt([]byte{text[0] ^ 1}, int64(offset))
			clustertest.Must(t, err)
			found = true
		}
		clustertest.Must(t, f.Close())
	}
	if !found {
		t.Fatalf("no %q in %v", text, names)
	}
}

// padding makes entries so large that the WAL does not copy them to another file while a test searches for
// them.
var padding = strings.Repeat(".", 3000)

// newUncachedCluster starts a cluster of three whose logs are read from disk.
func newUncachedCluster(t *testing.T, meta bool) (c *memCluster, leader *memNode) {
	c = newMemCluster(t, 3, 3, meta)
	c.cache = -1
	c.start()
	leader = c.leader()
	c.mustProposeMany(leader, padding+"e", 60)
	c.waitConverged(leader)
	return c, leader
}

// waitStoppedByDamage waits until n's Raft has stopped because of damage, and checks that no error was fatal.
func (c *memCluster) waitStoppedByDamage(n *memNode) {
	c.t.Helper()
	c.eventually("Raft has stopped on "+n.id, func() bool {
		return n.group.raft.Load() == nil && n.group.health.State.Load() == transport.LogLost && n.group.Damaged() != nil
	})
	if err := n.group.Damaged(); !errors.Is(err, ErrDamaged) {
		c.t.Errorf("%s: Damaged() = %v, want ErrDamaged", n.id, err)
	}
	select {
	case err := <-n.fatal:
		c.t.Errorf("%s called Fatal: %v", n.id, err)
	default:
	}
}

// rebuildAndConverge rebuilds n's replica, and waits until it has caught up.
func (c *memCluster) rebuildAndConverge(n, leader *memNode) {
	c.t.Helper()
	c.close(n)
	c.rebuild(n)
	c.waitRebuilt(n)
	c.waitConverged(leader)
}

var logKinds = []struct {
	name, pattern string
	meta          bool
}{{"WAL", "wal/*.wal", false}, {"Bolt", "*/log.bolt", true}}

// Raft panics if it cannot read an entry to apply it.
func TestCorruptEntryStopsFollowerWithoutPanic(t *testing.T) {
	t.Parallel()
	for _, k := range logKinds {
		t.Run(k.name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := newUncachedCluster(t, k.meta)
				defer c.stop()
				damaged := c.others(l)[0]
				c.net.isolate(damaged.id, true)
				c.close(damaged)
				clustertest.Must(t, c.open(damaged)) // it has no commit index yet
				corruptInPlace(t, damaged, k.pattern, "e37")
				c.net.isolate(damaged.id, false)
				c.waitStoppedByDamage(damaged)
				if got, _ := damaged.machine.Read(); len(got) > 37 {
					t.Errorf("applied %d entries, past the corrupt one", len(got))
				}
				c.mustProposeMany(l, "f", 10)
				c.rebuildAndConverge(damaged, l)
			})
		})
	}
}

// A new leader also reads the entries that it applies. The test uses real time, because Raft may leave a
// proposal incomplete.
func TestCorruptEntryStopsLeader(t *testing.T) {
	for _, k := range logKinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			c := newMemCluster(t, 1, 1, k.meta)
			c.cache, c.heartbeat = -1, 100*time.Millisecond
			c.start()
			l := c.leader()
			c.mustProposeMany(l, padding+"e", 60)
			c.close(l)
			c.net.onScanned = func() { corruptInPlace(t, l, k.pattern, "e37") }
			clustertest.Must(t, c.open(l))
			defer c.close(l)
			c.waitStoppedByDamage(l)
			if _, leads := l.group.LeadingTerm(); leads || l.group.Lease() {
				t.Error("the damaged replica leads")
			}
			if _, err := propose(l.group, "x"); err == nil {
				t.Error("the damaged replica accepted a proposal")
			}
		})
	}
}

// A restart in place reads the log again.
func TestCorruptEntryStopsRestartInPlace(t *testing.T) {
	t.Parallel()
	for _, k := range logKinds {
		t.Run(k.name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := newUncachedCluster(t, k.meta)
				defer c.stop()
				damaged := c.others(l)[0]
				corruptInPlace(t, damaged, k.pattern, "e37")
				damaged.group.leadership.requestRestart(restartReason{description: "for the test"})
				c.waitStoppedByDamage(damaged)
				c.rebuildAndConverge(damaged, l)
			})
		})
	}
}

// A leader cannot send an entry that it cannot read. It keeps serving until another node leads, because the
// rest of its log is intact.
func TestDamagedLeaderServesUntilTransfer(t *testing.T) {
	t.Parallel()
	for _, k := range logKinds {
		t.Run(k.name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := newUncachedCluster(t, k.meta)
				defer c.stop()
				lagging, other := c.others(l)[0], c.others(l)[1]
				c.close(lagging)
				c.mustProposeMany(l, padding+"f", 60)
				c.waitConverged(l)
				corruptInPlace(t, l, k.pattern, "f37")
				clustertest.Must(t, c.open(lagging))
				c.eventually("the leader is damaged", func() bool { return l.group.Damaged() != nil })
				c.mustPropose(l, "more")
				clustertest.Must(t, l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), other.id))
				c.leader(other)
				c.rebuildAndConverge(l, other)
			})
		})
	}
}

// The leader may first offer leadership to the follower that lacks the unreadable entry. While that transfer
// is in progress, Raft rejects offers to other nodes, so the leader must retry.
func TestDamagedLeaderRetriesTransfer(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newUncachedCluster(t, true)
		defer c.stop()
		lagging, other := c.others(l)[0], c.others(l)[1]
		c.close(lagging)
		c.mustProposeMany(l, padding+"f", 60)
		c.waitConverged(l)
		corruptInPlace(t, l, "*/log.bolt", "f37")
		clustertest.Must(t, c.open(lagging))
		c.eventually("the leader is damaged", func() bool { return l.group.Damaged() != nil })
		c.eventually("another node leads", func() bool {
			for _, n := range []*memNode{lagging, other} {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				_ = l.group.TransferTo(ctx, n.id)
				cancel()
			}
			clustertest.Pause(time.Second)
			_, leads := other.group.LeadingTerm()
			return leads
		})
		c.leader(other)
		c.rebuildAndConverge(l, other)
	})
}

// Raft panics if it cannot write a term. The corruption must be detected before bbolt is called, which would
// also panic.
func TestCorruptStableStoreStopsReplicaAtNextElection(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"CurrentTerm", "conf"} { // a page of values, and the page that refers to it
		t.Run(text, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := newUncachedCluster(t, false)
				defer c.stop()
				damaged, other := c.others(l)[0], c.others(l)[1]
				corruptInPlace(t, damaged, "*/"+stableFile, text)
				clustertest.Must(t, l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), other.id))
				c.leader(other)
				c.waitStoppedByDamage(damaged)
				c.mustPropose(other, "more")
				c.rebuildAndConverge(damaged, other)
			})
		})
	}
}

func TestNoVoteIfLastVoteUnreadable(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newUncachedCluster(t, false)
		defer c.stop()
		damaged := c.followerWithVote(l)
		corruptInPlace(t, damaged, "*/"+stableFile, "LastVoteTerm")
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.id), Addr: []byte(l.id)}
		q := &raft.RequestVoteRequest{RPCHeader: header, Term: damaged.group.Term(), LastLogIndex: 1 << 30, LastLogTerm: 1 << 30, LeadershipTransfer: true}
		var r raft.RequestVoteResponse
		if err := l.group.raft.Load().transport.RequestVote(raft.ServerID(damaged.id), raft.ServerAddress(damaged.id), q, &r); err == nil && r.Granted {
			t.Error("the vote was granted")
		}
		c.waitStoppedByDamage(damaged)
		c.rebuildAndConverge(damaged, l)
	})
}
