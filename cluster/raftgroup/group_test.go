package raftgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

func TestReplicasApplySameEntriesInOrder(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		if got, err := propose(l.group, "first"); err != nil || got != "did first" {
			t.Fatalf("result %v, %v", got, err)
		}
		c.mustProposeMany(l, "e", 300)
		c.waitConverged(l)
		if got, _ := l.machine.Read(); len(got) != 301 || got[300] != "e299" {
			t.Errorf("%d entries, last %q", len(got), got[len(got)-1])
		}
	})
}

func TestProposalCallbacksRunOnceInOrder(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		var mu sync.Mutex
		var order []int
		var failed int
		const n = 400
		for i := range n {
			if i == n/2 {
				c.net.isolate(l.id, true) // proposals in flight are lost with the leadership
			}
			l.group.Propose([]byte(fmt.Sprint(i)), func(_ any, err error) {
				mu.Lock()
				defer mu.Unlock()
				order = append(order, i)
				if err != nil {
					failed++
				}
			})
		}
		c.eventually("every proposal has completed", func() bool { mu.Lock(); defer mu.Unlock(); return len(order) == n })
		if !slices.IsSorted(order) {
			t.Error("callbacks ran out of order")
		}
		if failed == 0 {
			t.Error("no proposal failed, so the failure path was not tested")
		}
		c.net.isolate(l.id, false)
		c.leader()
	})
}

func TestFollowerRejectsProposalImmediately(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		start := time.Now()
		if _, err := propose(c.others(l)[0].group, "x"); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("got %v", err)
		}
		if took := time.Since(start); took > 10*time.Millisecond {
			t.Errorf("the rejection took %s", took)
		}
	})
}

func TestLeadAndFollowOrdering(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, oldLeader := startMemCluster(t, 3, 3, false)
		c.mustProposeMany(oldLeader, "e", 50)
		c.net.isolate(oldLeader.id, true)
		next := c.leader(c.others(oldLeader)...)
		if _, roles := next.machine.Read(); !strings.HasSuffix(roles[len(roles)-1], ", 50 applied") {
			t.Errorf("new leader's roles = %q", roles)
		}
		c.eventually("the old leader follows", func() bool {
			_, leading := oldLeader.group.LeadingTerm()
			return !leading
		})
		c.net.isolate(oldLeader.id, false)
		for range 3 { // rotate the leadership
			l := c.leader()
			if err := l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), c.others(l)[0].id); err != nil {
				t.Logf("transfer: %v", err)
			}
			clustertest.Pause(3 * time.Second)
		}
		for _, n := range c.nodes {
			_, roles := n.machine.Read()
			checkRolesAlternate(t, roles)
		}
	})
}

func TestMetadataFollowersApplyWithinRoundTrip(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, true)
		clustertest.Pause(5 * time.Second)
		before := l.group.LastIndex()
		for i := range 20 {
			c.mustPropose(l, fmt.Sprint(i))
			start := time.Now()
			l.machine.Mu.Lock()
			index := l.machine.Indexes[i]
			l.machine.Mu.Unlock()
			for _, n := range c.others(l) {
				if err := n.group.WaitApplied(clustertest.TimeoutContext(t, time.Second), index); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(start); took > 2*time.Millisecond { // CommitTimeout alone would take 500 ms
				t.Fatalf("followers applied after %s", took)
			}
			clustertest.Pause(time.Duration(i) * 7 * time.Millisecond)
		}
		if newEntries := l.group.LastIndex() - before; newEntries != 20 {
			t.Errorf("20 proposals wrote %d log entries, want 20", newEntries)
		}
	})
}

func TestIdleMetadataGroupWritesNothing(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, true)
		c.mustPropose(l, "x")
		clustertest.Pause(time.Second)
		before := l.group.LastIndex()
		clustertest.Pause(time.Minute)
		if after := l.group.LastIndex(); after != before {
			t.Errorf("an idle metadata group wrote %d entries in a minute", after-before)
		}
		if got, _ := l.machine.Read(); len(got) != 1 {
			t.Errorf("the machine saw %q", got)
		}
	})
}

func TestAppliedIndexReachesCommitIndex(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 3, true)
		c.start()
		defer c.stop()
		for range 3 {
			l := c.leader()
			commit := l.group.CommitIndex() // nothing was ever proposed: only Raft's own entries
			for _, n := range c.nodes {
				if err := n.group.WaitApplied(clustertest.TimeoutContext(t, 5*time.Second), commit); err != nil {
					t.Fatal(err)
				}
			}
			if err := l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), c.others(l)[0].id); err != nil {
				t.Fatal(err)
			}
			c.eventually("the leader has stepped down", func() bool { _, ok := l.group.LeadingTerm(); return !ok })
		}
	})
}

func TestRestartFromSnapshotAndLog(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		c.mustProposeMany(l, "a", 20)
		c.waitConverged(l)
		for _, n := range c.nodes {
			if err := n.group.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.mustProposeMany(l, "b", 20)
		c.waitConverged(l)
		want, _ := l.machine.Read()
		c.stop()
		c.start()
		l = c.leader()
		c.waitConverged(l)
		if got, _ := l.machine.Read(); !slices.Equal(got, want) {
			t.Errorf("%d entries, want %d", len(got), len(want))
		}
	})
}

func TestLaggingFollowerGetsSnapshot(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		lagging := c.others(l)[0]
		c.close(lagging)
		for i := range 6 { // far beyond TrailingLogs
			c.mustProposeMany(l, fmt.Sprintf("%d-", i), 100)
			if err := l.group.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if first := l.group.Stats().FirstIndex; first < 100 {
			t.Fatalf("the log begins at %d: nothing was compacted", first)
		}
		if err := c.open(lagging); err != nil {
			t.Fatal(err)
		}
		c.waitConverged(l)
		if err := lagging.group.Snapshot(t.Context()); err != nil {
			t.Errorf("snapshot after an installed one: %v", err)
		}
	})
}

func TestMembershipChanges(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 1, false)
		c.start()
		defer c.stop()
		a, b, d := c.nodes[0], c.nodes[1], c.nodes[2]
		l := c.leader()
		if l != a {
			t.Fatalf("%s leads", l.id)
		}
		c.close(d)
		c.mustProposeMany(a, "x", 10)
		if err := a.group.AddNonvoter(t.Context(), b.id, 0); err != nil {
			t.Fatal(err)
		}
		_, index, err := a.group.Servers()
		if err != nil {
			t.Fatal(err)
		}
		c.waitConverged(a)
		if err := a.group.AddVoter(t.Context(), b.id, index-1); err == nil {
			t.Error("a change that builds on an old configuration was accepted")
		}
		if err := a.group.AddVoter(t.Context(), b.id, index); err != nil {
			t.Fatal(err)
		}
		clustertest.Must(t, c.open(d))
		if err := a.group.AddVoter(t.Context(), d.id, 0); err != nil {
			t.Fatal(err)
		}
		c.waitConverged(a)
		servers, _, _ := a.group.Servers()
		if want := []Server{{"a", true}, {"b", true}, {"c", true}}; !slices.Equal(servers, want) {
			t.Errorf("servers %v, want %v", servers, want)
		}
		if err := a.group.RemoveServer(t.Context(), b.id, 0); err != nil {
			t.Fatal(err)
		}
		if servers, _, _ := a.group.Servers(); len(servers) != 2 {
			t.Errorf("servers %v after a removal", servers)
		}
	})
}

func TestTransferOfferedOncePerPeerAndTerm(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		target := c.others(l)[0]
		c.close(target)
		if err := l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), target.id); err == nil {
			t.Fatal("TransferTo a stopped node succeeded")
		}
		if err := l.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), target.id); !errors.Is(err, ErrTransferTried) {
			t.Errorf("second TransferTo = %v, want ErrTransferTried", err)
		}
	})
}

// newHungFollowerCluster returns a cluster whose leader has offered leadership to a follower that hangs.
func newHungFollowerCluster(t *testing.T, nodes int) (c *memCluster, leader, hung *memNode) {
	c, leader = startMemCluster(t, nodes, nodes, false)
	hung = c.others(leader)[0]
	c.net.hungID.Store(hung.id)
	clustertest.Pause(2 * time.Second)
	leader.group.raft.Load().Apply(nil, 0)
	clustertest.Pause(100 * time.Millisecond)
	if err := leader.group.TransferTo(clustertest.TimeoutContext(t, 5*time.Second), hung.id); err == nil {
		t.Fatal("TransferTo a hung node succeeded")
	}
	clustertest.Pause(100 * time.Millisecond) // Raft completes the future just before it ends the transfer
	return c, leader, hung
}

func TestSecondOfferToHungFollowerRejected(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, hung := newHungFollowerCluster(t, 3)
		clustertest.Pause(transferRetryMin)
		if err := l.group.StepDownTo(clustertest.TimeoutContext(t, 5*time.Second), hung.id); !errors.Is(err, ErrTransferTried) {
			t.Errorf("second offer: %v", err)
		}
		c.mustPropose(l, "x")
	})
}

// A second offer would block, and leak its goroutine if replication ended first.
func TestCloseSkipsSecondOfferToHungFollower(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, _ := newHungFollowerCluster(t, 2)
		start := time.Now()
		c.close(l)
		if took := time.Since(start); took >= transferOnCloseMax/4 {
			t.Errorf("Close waited for %v", took)
		}
	})
}

func TestCloseTransfersLeadership(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, false)
		c.mustPropose(l, "x")
		start := time.Now()
		c.close(l)
		c.leader(c.others(l)...)
		if took := time.Since(start); took > 500*time.Millisecond {
			t.Errorf("the next leader was elected after %s", took)
		}
		if _, roles := l.machine.Read(); roles[len(roles)-1] != "follow" {
			t.Errorf("old leader's roles = %q", roles)
		}
	})
}

func TestProposeAfterCloseFails(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 1, 1, false)
		c.start()
		g := c.leader().group
		c.stop()
		if _, err := propose(g, "x"); !errors.Is(err, ErrClosed) {
			t.Errorf("got %v", err)
		}
		if err := g.Close(t.Context()); err != nil {
			t.Errorf("second close: %v", err)
		}
	})
}

// corruptSnapshotState flips a bit in the state of n's newest snapshot.
func corruptSnapshotState(t *testing.T, n *memNode) {
	t.Helper()
	states, err := filepath.Glob(filepath.Join(n.dir, "*", "snapshots", "*", "state.bin"))
	if err != nil || len(states) == 0 {
		t.Fatalf("no snapshot: %v", err)
	}
	slices.Sort(states)
	name := states[len(states)-1]
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCorruptSnapshotFallsBackToPrevious(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, n := startMemCluster(t, 1, 1, false)
		for _, prefix := range []string{"a", "b", "c"} {
			c.mustProposeMany(n, prefix, 10)
			if err := n.group.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		want, _ := n.machine.Read()
		c.stop()
		corruptSnapshotState(t, n)
		c.start()
		c.leader()
		if got, _ := n.machine.Read(); !slices.Equal(got, want) {
			t.Errorf("%d entries, want %d", len(got), len(want))
		}
	})
}

func TestOpenRejectsMissingEntries(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 1, 1, false)
		c.start()
		n := c.leader()
		for i := range 6 {
			c.mustProposeMany(n, fmt.Sprintf("%d-", i), 200)
			if err := n.group.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.stop()
		corruptSnapshotState(t, n) // the log starts long after the previous snapshot
		truncateAllSnapshots(t, n)
		if err := c.open(n); err == nil {
			t.Fatal("a replica that lost entries was opened")
		}
		if err := c.open(n); err == nil || !strings.Contains(err.Error(), "damaged") {
			t.Fatalf("second open = %v, want ErrDamaged", err)
		}
	})
}

func truncateAllSnapshots(t *testing.T, n *memNode) {
	t.Helper()
	states, _ := filepath.Glob(filepath.Join(n.dir, "*", "snapshots", "*", "state.bin"))
	for _, s := range states {
		if err := os.Truncate(s, 3); err != nil {
			t.Fatal(err)
		}
	}
}
