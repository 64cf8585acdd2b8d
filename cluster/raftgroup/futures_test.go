package raftgroup

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// After a shutdown, Raft still queues requests up to its channels' capacity, and completes none of them. The
// test relies on testing/synctest, which panics if a goroutine leaks.
func TestFutureWaitersExitOnClose(t *testing.T) {
	t.Parallel()
	const attempts = 20 // Raft selects randomly between two ready channels
	for name, submit := range map[string]func(r *raftRun) raft.Future{
		"an entry":       func(r *raftRun) raft.Future { return r.ApplyLog(raft.Log{}, 0) },
		"a barrier":      func(r *raftRun) raft.Future { return r.Barrier(0) },
		"a verification": func(r *raftRun) raft.Future { return r.VerifyLeader() },
		"a transfer":     func(r *raftRun) raft.Future { return r.LeadershipTransfer() },
		"a new member":   func(r *raftRun) raft.Future { return r.AddVoter("x", "x", 0, 0) },
		"a snapshot":     func(r *raftRun) raft.Future { return r.Raft.Snapshot() },
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, l := startMemCluster(t, 1, 1, false)
				r := l.group.raft.Load()
				if err := r.Shutdown().Error(); err != nil {
					t.Fatal(err)
				}
				ctx := clustertest.TimeoutContext(t, 0)
				for range attempts {
					if err := r.awaitFuture(ctx, func() raft.Future { return submit(r) }, nil); err == nil {
						t.Error("a future succeeded after the shutdown")
					}
				}
				c.close(l)
			})
		})
	}
}

func TestOrphanedProposalsFailOnClose(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 1, 1, false)
		r := l.group.raft.Load()
		if err := r.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}
		failed := 0
		for range 20 {
			l.group.proposals.push(proposal{future: r.submit([]byte("x")), done: func(_ any, err error) {
				if err != nil {
					failed++
				}
			}})
		}
		c.close(l)
		if failed != 20 {
			t.Errorf("%d proposals failed, want 20", failed)
		}
	})
}

// Only the first Shutdown of a Raft returns a future that waits for its goroutines.
func TestCloseAfterAbortWaitsForRaft(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 1, 1, false)
		c.applyGate = make(chan struct{})
		c.start()
		defer c.stop()
		l := c.leader()
		l.group.Propose([]byte("being applied"), func(any, error) {})
		c.eventually("the commit", func() bool { return l.group.CommitIndex() > l.group.AppliedIndex() })
		l.group.Abort()
		closed := make(chan error, 1)
		go func() { closed <- l.group.Close(t.Context()) }()
		clustertest.Pause(time.Minute)
		if len(closed) > 0 {
			t.Error("the group has closed while Raft was applying an entry")
		}
		close(c.applyGate)
		clustertest.Must(t, <-closed)
	})
}
