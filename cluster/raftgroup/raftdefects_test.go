package raftgroup

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// These tests pin the behaviour of hashicorp/raft v1.8.0 that we rely on, and the workarounds for its
// defects. If one fails after an upgrade, check whether the workaround can be removed.

// A plain FSM never sees membership entries, and Raft then refuses to snapshot
// an idle group after each membership change.
func TestIdleSnapshotAfterMembershipChange(t *testing.T) {
	t.Parallel()
	var _ raft.BatchingFSM = (*fsm)(nil)
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, a := startMemCluster(t, 2, 1, false)
		c.mustPropose(a, "x")
		if err := a.group.AddVoter(t.Context(), c.nodes[1].id, 0); err != nil {
			t.Fatal(err)
		}
		if err := a.group.Snapshot(t.Context()); err != nil {
			t.Errorf("snapshot: %v", err)
		}
	})
}

// RestoreCommittedLogs must be off, because it blocks NewRaft forever and loses membership entries. Pre-vote
// must be on. Raft's own snapshot threshold must be disabled, because it triggers at the wrong times.
func TestRaftConfigAvoidsKnownDefects(t *testing.T) {
	for _, meta := range []bool{false, true} {
		g := &Group{opts: Options{Meta: meta}, log: slog.New(slog.DiscardHandler),
			env: Environment{Node: "a", Heartbeat: time.Second}}
		c := g.config(make(chan bool, 16))
		if err := raft.ValidateConfig(c); err != nil {
			t.Fatal(err)
		}
		switch {
		case c.RestoreCommittedLogs, c.PreVoteDisabled, c.ShutdownOnRemove, !c.BatchApplyCh, !c.NoLegacyTelemetry:
			t.Errorf("meta %v: wrong flag: %+v", meta, c)
		case c.SnapshotThreshold != math.MaxUint64, c.ProtocolVersion != 3, c.TrailingLogs < 256:
			t.Errorf("meta %v: wrong value: %+v", meta, c)
		}
	}
}

// Raft keeps a follower's uncommitted entries that extend past a leader's snapshot, and then installs that
// snapshot again and again (hashicorp/raft #697).
func TestUncommittedTailPastSnapshotIsWiped(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 2, 2, false)
		a, b := c.nodes[0], c.nodes[1]
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
		withStores(t, a, func(s *groupStores) { // the future leader: a snapshot up to 20, and no log
			sink, err := s.snapshots.Create(raft.SnapshotVersionMax, 20, 3, members, 1, nil)
			if err != nil {
				t.Fatal(err)
			}
			old := &journal{Journal: clustertest.Journal{Entries: []string{"kept"}, Indexes: []uint64{20}}}
			snap, _ := old.Snapshot()
			if _, err := snap.WriteTo(sink); err != nil {
				t.Fatal(err)
			}
			if err := sink.Close(); err != nil {
				t.Fatal(err)
			}
			clustertest.Must(t, s.stable.SetUint64([]byte("CurrentTerm"), 3))
		})
		withStores(t, b, func(s *groupStores) { // 50 entries from a leader of term 2 that no other node has
			clustertest.Must(t, s.log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}))
			for i := uint64(2); i <= 50; i++ {
				clustertest.Must(t, s.log.StoreLog(&raft.Log{Index: i, Term: 2, Data: []byte("lost")}))
			}
			clustertest.Must(t, s.stable.SetUint64([]byte("CurrentTerm"), 2))
		})
		c.start()
		defer c.stop()
		l := c.leader()
		if l != a {
			t.Fatalf("%s leads, although its log is older", l.id)
		}
		c.mustPropose(a, "new")
		c.waitConverged(a)
		if got, _ := b.machine.Read(); !slices.Equal(got, []string{"kept", "new"}) {
			t.Errorf("b has %q", got)
		}
		if got := b.group.Stats().Restarts; got != 1 {
			t.Errorf("b's raft was restarted %d times, want once", got)
		}
	})
}

// Before Raft is stopped so that the log can be wiped, it may have replaced the uncommitted entries itself,
// and acknowledged the leader's entries.
func TestRepairedTailIsNotWiped(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 2, 2, false)
		c.mustProposeMany(l, "e", 10)
		c.waitConverged(l)
		b := c.others(l)[0]
		clustertest.Must(t, b.group.Snapshot(t.Context()))
		c.mustProposeMany(l, "acknowledged", 10)
		c.waitConverged(l)
		last := b.group.LastIndex()
		c.close(l)
		b.group.leadership.requestRestart(restartReason{description: "test", wipeLog: true})
		c.eventually("the restart", func() bool { return b.group.Stats().Restarts == 1 && b.group.raft.Load() != nil })
		if got := b.group.LastIndex(); got < last {
			t.Errorf("LastIndex = %d, want at least the acknowledged %d", got, last)
		}
	})
}

func withStores(t *testing.T, n *memNode, f func(*groupStores)) {
	t.Helper()
	n.openWAL(t, true, 0)
	defer n.closeWAL(t)
	env := Environment{Node: n.id, Folder: Folder(n.dir), WAL: n.wal, Fatal: func(err error) { t.Error(err) }}
	s, err := openStores(env, testGroup, false, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	f(s)
	clustertest.Must(t, s.close())
	if !Folder(n.dir).Has(testGroup) {
		t.Fatalf("%s has no group state", filepath.Join(n.dir))
	}
}

// A leadership transfer can leave Raft rejecting every proposal forever (#696). The remedy is a restart in
// place, which must neither lose nor repeat an entry.
func TestRestartInPlaceAppliesExactlyOnce(t *testing.T) {
	t.Parallel()
	for _, snapshots := range []bool{false, true} {
		t.Run(fmt.Sprintf("snapshots=%v", snapshots), func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := startMemCluster(t, 3, 3, false)
				c.mustProposeMany(l, "a", 30)
				if snapshots {
					clustertest.Must(t, l.group.Snapshot(t.Context()))
				}
				c.mustProposeMany(l, "b", 30)
				results := make(chan error, 20)
				for range 20 { // in flight: each must complete, with or without an error
					l.group.Propose([]byte("c"), func(_ any, err error) { results <- err })
				}
				l.group.leadership.requestRestart(restartReason{description: "test"})
				for range 20 {
					<-results
				}
				c.eventually("the restart", func() bool { return l.group.Stats().Restarts == 1 })
				next := c.leader()
				c.mustProposeMany(next, "d", 30)
				c.waitConverged(next)
				if snapshots {
					clustertest.Must(t, l.group.Snapshot(t.Context()))
				}
				for _, n := range c.nodes {
					_, roles := n.machine.Read()
					checkRolesAlternate(t, roles)
				}
				got, _ := l.machine.Read()
				seen := map[string]int{}
				for _, e := range got {
					seen[e]++
				}
				if seen["a0"] != 1 || seen["b29"] != 1 || seen["d29"] != 1 || seen["c"] > 20 {
					t.Errorf("applied %v", seen)
				}
			})
		})
	}
}

// rejectedFuture is the future of a proposal that a stuck leader rejects.
type rejectedFuture struct{ failedApply }

func TestStuckTransferRequestsRestart(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		restarts := 0
		c := newProposals(2*time.Second, func() { restarts++ })
		go c.run()
		complete := func(err error) {
			done := make(chan struct{})
			c.push(proposal{future: rejectedFuture{failedApply{err}}, done: func(any, error) { close(done) }})
			<-done
		}
		complete(raft.ErrLeadershipTransferInProgress) // an ordinary transfer
		clustertest.Pause(time.Minute)
		for range 15 {
			complete(raft.ErrLeadershipTransferInProgress)
			clustertest.Pause(100 * time.Millisecond)
		}
		complete(nil) // a success resets the detection
		for range 15 {
			complete(raft.ErrLeadershipTransferInProgress)
			clustertest.Pause(100 * time.Millisecond)
		}
		if restarts != 0 {
			t.Fatal("restarted although transfers ended")
		}
		for range 10 {
			complete(raft.ErrLeadershipTransferInProgress)
			clustertest.Pause(100 * time.Millisecond)
		}
		if restarts != 1 {
			t.Errorf("%d restarts requested, want 1", restarts)
		}
		c.flush(ErrClosed, true)
	})
}

// Raft never completes the futures that are queued when it shuts down.
func TestFlushCompletesOrphanedProposals(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newProposals(time.Second, func() {})
		go c.run()
		unblock := make(chan struct{})
		var got []string
		done := make(chan struct{})
		c.push(proposal{future: blockedFuture{unblock}, done: func(_ any, err error) { got = append(got, err.Error()) }})
		c.push(proposal{future: failedApply{nil}, done: func(_ any, err error) { got = append(got, err.Error()); close(done) }})
		clustertest.Pause(time.Second)
		c.flush(context.Canceled, false)
		<-done
		if len(got) != 2 {
			t.Errorf("errors = %q, want 2", got)
		}
		laterDone := make(chan struct{})
		c.push(proposal{future: failedApply{nil}, done: func(any, error) { close(laterDone) }}) // later proposals still complete
		<-laterDone
		close(unblock)
		c.flush(context.Canceled, true)
	})
}

type blockedFuture struct{ unblock chan struct{} }

func (s blockedFuture) Error() error  { <-s.unblock; return nil }
func (s blockedFuture) Response() any { return nil }
func (s blockedFuture) Index() uint64 { return 0 }
