package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
	"warren/internal/fields"
	"warren/storage/raftlog"
)

// corruptFile flips a bit in each occurrence of text, in the first of n's files that matches pattern and
// contains it.
func corruptFile(t *testing.T, n *memNode, pattern, text string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(n.dir, pattern))
	clustertest.Must(t, err)
	for _, name := range names {
		b, err := os.ReadFile(name)
		clustertest.Must(t, err)
		corrupt := bytes.ReplaceAll(b, []byte(text), append([]byte{text[0] ^ 1}, text[1:]...))
		if !bytes.Equal(corrupt, b) {
			clustertest.Must(t, os.WriteFile(name, corrupt, 0o600))
			return
		}
	}
	t.Fatalf("no %q in %v", text, names)
}

func (c *memCluster) folder(n *memNode) string { return Folder(n.dir).Dir(testGroup) }

// rebuild marks n's replica for a rebuild, and opens it.
func (c *memCluster) rebuild(n *memNode) {
	c.t.Helper()
	if err := (rebuildMarker{stepDrop, "for the test"}).write(c.folder(n)); err != nil {
		c.t.Fatal(err)
	}
	if err := c.open(n); err != nil {
		c.t.Fatal(err)
	}
}

func (c *memCluster) waitRebuilt(n *memNode) {
	c.t.Helper()
	c.eventually(n.id+" is rebuilt", func() bool { return n.group.health.MayLead() && !exists(filepath.Join(c.folder(n), rebuildFile)) })
}

func TestDamagedReplicaRejectedAndRebuilt(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		name    string
		meta    bool // the log is a Bolt file
		snap    bool // the log was compacted by a snapshot
		corrupt func(t *testing.T, n *memNode)
	}{
		{"WAL entry", false, false, func(t *testing.T, n *memNode) { corruptFile(t, n, "wal/*.wal", "e7") }},
		{"WAL file header", false, false, func(t *testing.T, n *memNode) { corruptFile(t, n, "wal/*.wal", "WARRNWAL") }},
		{"Bolt entry", true, false, func(t *testing.T, n *memNode) { corruptFile(t, n, "*/log.bolt", "e7") }},
		{"vote in stable.bolt", false, false, func(t *testing.T, n *memNode) { corruptFile(t, n, "*/stable.bolt", "LastVoteTerm") }},
		{"vote in log.bolt", true, false, func(t *testing.T, n *memNode) { corruptFile(t, n, "*/log.bolt", "LastVoteTerm") }},
		{"snapshot state", false, true, func(t *testing.T, n *memNode) { corruptFile(t, n, "*/snapshots/*/state.bin", "e7\n") }},
		{"a snapshot's metadata", false, true, func(t *testing.T, n *memNode) { corruptFile(t, n, "*/snapshots/*/meta.json", "Index") }},
	} {
		t.Run(k.name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c := newMemCluster(t, 3, 3, k.meta)
				c.start()
				defer c.stop()
				l := c.leader()
				count := 60
				if k.snap {
					count = 600 // more than the log keeps
				}
				c.mustProposeMany(l, "e", count)
				c.waitConverged(l)
				damaged := c.followerWithVote(l)
				if k.snap {
					clustertest.Must(t, damaged.group.Snapshot(t.Context()))
				}
				c.close(damaged)
				k.corrupt(t, damaged)
				for range 2 { // the error must persist
					if err := c.open(damaged); !errors.Is(err, ErrDamaged) {
						t.Fatalf("opened with damage: %v", err)
					}
				}
				c.rebuild(damaged)
				c.mustProposeMany(l, "f", 20)
				c.waitRebuilt(damaged)
				c.waitConverged(l)
				c.close(l) // the rebuilt replica's vote is needed
				next := c.leader(c.others(l)...)
				c.mustPropose(next, "last")
				c.waitConverged(next)
				if got, _ := next.machine.Read(); len(got) != count+21 {
					t.Errorf("the leader has applied %d entries", len(got))
				}
			})
		})
	}
}

// An entry is stored only on the leader and on a replica that then loses it. The third node, which lacks the
// entry, must not be elected with that replica's vote.
func TestWipedReplicaDoesNotVote(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newConvergedCluster(t)
		defer c.stop()
		wiped, lagging := c.others(l)[0], c.others(l)[1]
		c.close(lagging)
		c.mustPropose(l, "acknowledged") // committed by the leader and the replica that will be wiped
		c.close(wiped)
		c.close(l)
		c.rebuild(wiped)
		clustertest.Must(t, c.open(lagging))
		for range 60 {
			clustertest.Pause(time.Second)
			for _, n := range []*memNode{wiped, lagging} {
				if _, leads := n.group.LeadingTerm(); leads || n.group.IsRebuilding() != (n == wiped) {
					t.Fatalf("%s leads: %v, is being rebuilt: %v", n.id, leads, n.group.IsRebuilding())
				}
			}
		}
		c.close(wiped) // the marker survives a restart
		clustertest.Must(t, c.open(wiped))
		clustertest.Must(t, c.open(l))
		if next := c.leader(); next != l {
			t.Fatalf("leader = %s, want %s, which has all entries", next.id, l.id)
		}
		c.waitRebuilt(wiped)
		c.waitConverged(l)
		if got, _ := wiped.machine.Read(); got[len(got)-1] != "acknowledged" {
			t.Errorf("the wiped replica has %q", got)
		}
	})
}

// A rebuild ends at the leader's last index, not its commit index: the leader may commit the rest by counting
// earlier acknowledgements.
func TestRebuildWaitsForLeadersLastIndex(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newConvergedCluster(t)
		defer c.stop()
		wiped := c.others(l)[0]
		c.close(wiped)
		c.net.extraLastIndex = 5
		c.rebuild(wiped)
		c.waitConverged(l)
		clustertest.Pause(10 * time.Second)
		if wiped.group.health.MayVote() {
			t.Error("MayVote = true while the leader may count the replica for a missing entry")
		}
		c.mustProposeMany(l, "f", 10)
		c.waitRebuilt(wiped)
	})
}

// The entry that a rebuild waits for may be lost with its leader. The rebuild then waits for the next
// leader's last index.
func TestRebuildRetargetsAfterLeaderChange(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newConvergedCluster(t)
		defer c.stop()
		wiped, next := c.others(l)[0], c.others(l)[1]
		c.close(wiped)
		c.net.extraLastIndex = 50
		c.rebuild(wiped)
		c.waitConverged(l)
		clustertest.Pause(5 * time.Second)
		c.net.mu.Lock()
		c.net.extraLastIndex = 0
		c.net.mu.Unlock()
		if wiped.group.health.MayVote() {
			t.Error("MayVote = true before the rebuild has ended")
		}
		clustertest.Must(t, l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), next.id))
		c.waitRebuilt(wiped)
	})
}

// Corruption that the WAL finds only when it frees old files must also mark the replica as damaged. Otherwise
// the log would grow until the disk is full.
func TestCorruptionFoundByWALCleanup(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newConvergedCluster(t)
		defer c.stop()
		damaged := c.others(l)[0]
		otherLog, err := damaged.wal.Group(99)
		clustertest.Must(t, err)
		for i := uint64(1); i <= 20; i++ {
			clustertest.Must(t, otherLog.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, 100<<10)}))
		}
		// Corrupt the entry after those writes, which would have rewritten the page that contains it.
		names, err := filepath.Glob(filepath.Join(damaged.dir, "wal/*.wal"))
		clustertest.Must(t, err)
		b, err := os.ReadFile(names[0])
		clustertest.Must(t, err)
		f, err := os.OpenFile(names[0], os.O_WRONLY, 0)
		clustertest.Must(t, err)
		_, err = f.WriteAt([]byte("E"), int64(bytes.Index(b, []byte("e7"))))
		clustertest.Must(t, errors.Join(err, f.Close()))
		clustertest.Must(t, otherLog.DeleteRange(1, 20))
		c.eventually("the replica is damaged", func() bool { return damaged.group.health.State.Load() == transport.LogLost })
		if err := damaged.group.Damaged(); !errors.Is(err, raftlog.ErrDamaged) {
			t.Errorf("Damaged() = %v, want raftlog.ErrDamaged", err)
		}
	})
}

// A rebuilding replica must not elect itself in an early configuration of which it was the only member. Its
// timeouts are restored after the rebuild.
func TestRebuildingReplicaNeverCampaigns(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, a := startMemCluster(t, 3, 1, false)
		for _, n := range c.others(a) {
			clustertest.Must(t, a.group.AddVoter(t.Context(), n.id, 0))
		}
		c.mustProposeMany(a, "e", 10)
		c.waitConverged(a)
		c.close(a)
		l := c.leader(c.others(a)...)
		c.net.isolate(l.id, true) // so that the new log stays empty
		c.rebuild(a)
		if got := a.group.raft.Load().ReloadableConfig().ElectionTimeout; got != disabledElectionTimeout {
			t.Errorf("election timeout = %s, want it disabled", got)
		}
		a.group.InjectTimeoutNow()
		if err := l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), a.id); err == nil {
			t.Error("leadership was transferred to the rebuilding replica")
		}
		clustertest.Pause(20 * time.Second)
		if _, leads := a.group.LeadingTerm(); leads || a.group.Stats().State != raft.Follower.String() {
			t.Errorf("state = %s, want Follower", a.group.Stats().State)
		}
		c.net.isolate(l.id, false)
		c.waitRebuilt(a)
		c.eventually("the timeouts are restored", func() bool {
			return a.group.raft.Load().ReloadableConfig().ElectionTimeout == time.Second
		})
	})
}

func TestRebuildResumesAfterCrashAtAnyStep(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		name  string
		crash func(t *testing.T, dir string)
	}{
		{"marker written", func(t *testing.T, dir string) { clustertest.Must(t, rebuildMarker{stepDrop, "x"}.write(dir)) }},
		{"corrupt marker", func(t *testing.T, dir string) {
			clustertest.Must(t, os.WriteFile(filepath.Join(dir, rebuildFile), []byte("drpp"), 0o600))
		}},
		{"snapshots are gone", func(t *testing.T, dir string) {
			clustertest.Must(t, rebuildMarker{stepDrop, "x"}.write(dir))
			clustertest.Must(t, os.RemoveAll(filepath.Join(dir, snapshotsDir)))
		}},
		{"the term is lost", func(t *testing.T, dir string) {
			clustertest.Must(t, rebuildMarker{stepDrop, "x"}.write(dir))
			clustertest.Must(t, os.WriteFile(filepath.Join(dir, stableFile), []byte("rubbish"), 0o600))
		}},
		{"the damaged term file is removed", func(t *testing.T, dir string) {
			clustertest.Must(t, rebuildMarker{stepVoteLost, "x"}.write(dir))
			clustertest.Must(t, os.Remove(filepath.Join(dir, stableFile)))
		}},
		{"partial new vote and corrupt marker", func(t *testing.T, dir string) {
			clustertest.Must(t, os.WriteFile(filepath.Join(dir, rebuildFile), []byte("forgettem\n"), 0o600))
			clustertest.Must(t, os.Remove(filepath.Join(dir, stableFile)))
			b, err := raftlog.OpenBolt(filepath.Join(dir, stableFile), raftlog.Options{Log: quietLog(), Fatal: func(err error) { t.Error(err) }})
			clustertest.Must(t, err)
			clustertest.Must(t, b.SetUint64([]byte("LastVoteTerm"), 2))
			clustertest.Must(t, b.Close())
		}},
	} {
		t.Run(k.name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := startMemCluster(t, 3, 3, false)
				c.mustProposeMany(l, "e", 30)
				c.waitConverged(l)
				term := l.group.Term()
				damaged := c.others(l)[0]
				clustertest.Must(t, damaged.group.Snapshot(t.Context()))
				c.close(damaged)
				k.crash(t, c.folder(damaged))
				clustertest.Must(t, c.open(damaged))
				c.waitRebuilt(damaged)
				c.waitConverged(l)
				if leftovers, err := filepath.Glob(filepath.Join(c.folder(damaged), "*"+damagedSuffix)); err != nil || len(leftovers) > 0 {
					t.Errorf("leftover files: %v, %v", leftovers, err)
				}
				if got := damaged.group.Term(); got < term || l.group.Term() != term {
					t.Errorf("rebuilt in term %d; the leader's term was %d and is %d", got, term, l.group.Term())
				}
			})
		})
	}
}

// If a replica has lost its term and vote, it must reach all peers, because it may have voted for any of
// them.
func TestLostVoteRecoveryNeedsAllPeers(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		c.mustPropose(l, "e")
		c.waitConverged(l)
		damaged, other := c.others(l)[0], c.others(l)[1]
		c.close(damaged)
		clustertest.Must(t, rebuildMarker{stepVoteLost, "x"}.write(c.folder(damaged)))
		c.net.isolate(other.id, true)
		if err := c.open(damaged); !errors.Is(err, ErrDamaged) || !errors.Is(err, errVoteLost) {
			t.Fatalf("got %v", err)
		}
		c.net.isolate(other.id, false)
		clustertest.Must(t, c.open(damaged))
		term, err := damaged.group.stores.stable.GetUint64([]byte("LastVoteTerm"))
		clustertest.Must(t, err)
		vote, err := damaged.group.stores.stable.Get([]byte("LastVoteCand"))
		clustertest.Must(t, err)
		if term < l.group.Term() || string(vote) != damaged.id {
			t.Errorf("the vote in term %d is for %s", term, vote)
		}
		c.waitRebuilt(damaged)
	})
}

// A node whose Raft is restarting does not know its term, so it must not report one to a replica that is
// recovering a lost vote.
func TestReportFailsBetweenRuns(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		other := c.others(l)[0]
		other.group.endRun(false)
		if _, err := c.newestTerm(t.Context(), c.others(l)[1].id); !errors.Is(err, ErrNotOpen) {
			t.Errorf("got %v", err)
		}
		clustertest.Must(t, other.group.startRun(true))
	})
}

// A replica with a damaged state and an intact log votes and acknowledges, but does not lead.
func TestDamagedReplicaDoesNotLead(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		damaged, other := c.others(l)[0], c.others(l)[1]
		damaged.group.MarkDamaged(clustertest.Err)
		if err := damaged.group.Damaged(); !errors.Is(err, ErrDamaged) || !errors.Is(err, clustertest.Err) {
			t.Errorf("Damaged() = %v", err)
		}
		if err := l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), damaged.id); err == nil {
			t.Error("the transfer to the damaged replica succeeded")
		}
		c.close(l)
		if next := c.leader(damaged, other); next != other {
			t.Fatalf("%s leads", next.id)
		}
		c.mustPropose(other, "x")
		clustertest.Pause(time.Minute)
		if _, leads := damaged.group.LeadingTerm(); leads {
			t.Error("the damaged replica leads")
		}
	})
}

func TestReportRoundTrip(t *testing.T) {
	for _, want := range []Report{{}, {exists: true, Healthy: true, Leads: true, Term: 7, lastIndex: 1 << 40, Voters: []string{"a", "b"}}} {
		var got Report
		err := fields.DecodeAll(fields.Encode(nil, want.Layout), got.Layout)
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	}
	encoded := fields.Encode(nil, (&Report{Voters: []string{"a"}}).Layout)
	for n := range encoded {
		if fields.Decode(encoded[:n], new(Report).Layout) == nil {
			t.Errorf("%d bytes of %d decoded without an error", n, len(encoded))
		}
	}
}

func quietLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// A leader whose snapshots are corrupt still has the state in its Machine.
func TestLeaderReplacesCorruptSnapshot(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		lagging := c.others(l)[0]
		c.close(lagging)
		for i := range 6 { // far beyond TrailingLogs
			c.mustProposeMany(l, fmt.Sprintf("%d-", i), 100)
			clustertest.Must(t, l.group.Snapshot(t.Context()))
		}
		states, err := filepath.Glob(filepath.Join(l.dir, "*", "snapshots", "*", "state.bin"))
		clustertest.Must(t, err)
		for _, name := range states {
			b, err := os.ReadFile(name)
			clustertest.Must(t, err)
			b[len(b)/2] ^= 1
			clustertest.Must(t, os.WriteFile(name, b, 0o600))
		}
		clustertest.Must(t, c.open(lagging))
		c.waitConverged(l)
	})
}

// A rebuilt replica may vote once it has the last entry that the leader reports. The report must therefore
// include entries that were sent ahead, whose acknowledgements the leader may count.
func TestReportIncludesEntriesSentAhead(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, _ := newSlowTimerCluster(t)
		defer c.stop()
		g := l.group
		sentIndex, reportedIndex := uint64(0), uint64(0)
		g.raft.Load().transport.(*memTransport).onSendAhead = func(entries []*raft.Log) {
			r, err := g.Report()
			clustertest.Must(t, err)
			sentIndex, reportedIndex = entries[len(entries)-1].Index, r.lastIndex
		}
		c.mustPropose(l, "x")
		if sentIndex == 0 || reportedIndex < sentIndex {
			t.Errorf("sent entry %d, but the reported last index is %d", sentIndex, reportedIndex)
		}
	})
}
