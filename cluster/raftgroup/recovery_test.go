package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// withStoppedReplica inspects the replica of a stopped node, and calls fn with the result.
func withStoppedReplica(t *testing.T, n *memNode, fn func(env Environment, state ReplicaState, log *slog.Logger)) {
	t.Helper()
	n.openWAL(t, true, 0)
	defer n.closeWAL(t)
	log := slog.New(slog.DiscardHandler)
	env := Environment{Node: n.id, Folder: Folder(n.dir), WAL: n.wal, Log: log, Fatal: func(err error) { t.Error(err) }}
	state, err := env.Folder.Inspect(env, testGroup, false, log)
	clustertest.Must(t, err)
	fn(env, state, log)
}

const recoveredTerm = 1 << 20

// A replica that installed a leader's snapshot has no entry at the snapshot's index, but all later ones.
func TestForceSingleMemberKeepsEntriesAfterSnapshot(t *testing.T) {
	t.Parallel() // mostly waits for disk I/O
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader, lagging := newLaggingCluster(t)
		openHooked(t, c, lagging, func(io.Reader) error { return nil })
		c.waitConverged(leader)
		c.mustProposeMany(leader, "after-", 10)
		c.waitConverged(leader)
		want, _ := lagging.machine.Read()
		for _, n := range c.nodes {
			c.close(n)
		}
		withStoppedReplica(t, lagging, func(env Environment, state ReplicaState, log *slog.Logger) {
			clustertest.Must(t, env.Folder.ForceSingleMember(env, state, false, recoveredTerm, 0, log))
		})
		c.wrapMachine = nil
		clustertest.Must(t, c.open(lagging))
		c.leader(lagging)
		if got, _ := lagging.machine.Read(); !slices.Equal(got, want) {
			t.Errorf("%d entries, want %d", len(got), len(want))
		}
		c.mustPropose(lagging, "more")
	})
}

func TestForceSingleMemberIsIdempotent(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader := newConvergedCluster(t)
		defer c.stop()
		survivor := c.others(leader)[0]
		for _, n := range c.nodes {
			c.close(n)
		}
		withStoppedReplica(t, survivor, func(env Environment, _ ReplicaState, log *slog.Logger) {
			stores, err := openStores(env, testGroup, false, log)
			clustertest.Must(t, err) // simulates a call that was interrupted after storing the term
			clustertest.Must(t, errors.Join(stores.stable.SetUint64(keyCurrentTerm, recoveredTerm), stores.close()))
		})
		for i := range 2 {
			withStoppedReplica(t, survivor, func(env Environment, state ReplicaState, log *slog.Logger) {
				if err := env.Folder.ForceSingleMember(env, state, false, recoveredTerm, 0, log); err != nil {
					t.Fatal(fmt.Errorf("call %d: %w", i+1, err))
				}
			})
		}
		clustertest.Must(t, c.open(survivor))
		c.leader(survivor)
		if got, _ := survivor.machine.Read(); len(got) != 10 {
			t.Errorf("entries = %q, want 10", got)
		}
	})
}

// Inspect must report a replica with a corrupt snapshot as unfit instead of failing, so that the node's other
// groups can still be recovered.
func TestReplicaWithCorruptSnapshotIsUnfit(t *testing.T) {
	t.Parallel() // mostly waits for disk I/O
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader, lagging := newLaggingCluster(t)
		clustertest.Must(t, c.open(lagging))
		c.waitConverged(leader)
		c.net.isolate(lagging.id, true)
		c.mustProposeMany(leader, "more than the log keeps ", 2*trailingEntries)
		clustertest.Must(t, leader.group.Snapshot(t.Context()))
		for _, n := range []*memNode{lagging, leader} { // one log ends before the snapshot, and one begins too late
			corruptSnapshotMeta(t, n)
			c.close(n)
			withStoppedReplica(t, n, func(_ Environment, state ReplicaState, _ *slog.Logger) {
				if state.Unfit == "" {
					t.Errorf("%s is reported as usable, with entries up to %d", n.id, state.LastIndex)
				}
			})
		}
	})
}

// A crash between the installation of a leader's snapshot and the wipe of the log leaves entries that were never
// committed. Raft may have deleted the beginning of that log by then.
func TestRecoveryDropsEntriesContradictingSnapshot(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]uint64{"the whole log": 1, "compacted log": 21} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c := newMemCluster(t, 2, 2, false)
				b := c.nodes[1]
				withStores(t, b, func(s *groupStores) {
					for i := first; i <= 50; i++ {
						clustertest.Must(t, s.log.StoreLog(&raft.Log{Index: i, Term: 2, Data: []byte("never committed")}))
					}
					storeSnapshot(t, s, 20, 3)
				})
				withStoppedReplica(t, b, func(env Environment, state ReplicaState, log *slog.Logger) {
					if state.LastIndex != 20 || state.LastTerm != 3 {
						t.Errorf("the last entry is %d of term %d, want the snapshot's", state.LastIndex, state.LastTerm)
					}
					clustertest.Must(t, env.Folder.ForceSingleMember(env, state, false, recoveredTerm, 0, log))
				})
				clustertest.Must(t, c.open(b))
				defer c.stop()
				c.leader(b)
				c.mustPropose(b, "new")
				if got, _ := b.machine.Read(); !slices.Equal(got, []string{"new"}) {
					t.Errorf("applied %q", got)
				}
			})
		})
	}
}
