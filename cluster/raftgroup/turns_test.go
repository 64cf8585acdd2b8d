package raftgroup

import (
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/storage/segment"
)

func TestReplicasTakeTurnsWithSnapshots(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader := startMemCluster(t, 3, 3, false)

		// Each step adds a little more than a sixth of SnapshotBytes.
		const steps = 27
		var takenByStep []uint64
		before := uint64(0)
		for range steps {
			for _, n := range c.nodes {
				n.group.fsm.logGrowth.add(SnapshotBytes/6+1, 0)
			}
			c.mustPropose(leader, "entry")
			clustertest.Pause(2 * time.Second)

			taken := uint64(0)
			for _, n := range c.nodes {
				taken += n.group.Stats().Snapshots
			}
			takenByStep, before = append(takenByStep, taken-before), taken
		}

		if slices.Max(takenByStep) != 1 || before != 11 {
			t.Errorf("snapshots in each step = %v, want one in every other step from the sixth on", takenByStep)
		}
	})
}

func TestReplicaWithManyUnsavedBodiesSkipsItsTurn(t *testing.T) {
	runWithSparseSegments(t, func(t *testing.T, g *Group, m *segmentMachine) {
		g.growthTurn.extraBytes.Store(SnapshotBytes / 2)
		g.fsm.logGrowth.add(SnapshotBytes, 0)
		if g.snapshotDue() {
			t.Fatal("a snapshot is due before the replica's turn")
		}

		const bodyBytes = 1 << 20
		var targets []segment.Target
		for q := range uint64(SnapshotBytes / bodyBytes) {
			targets = append(targets, segment.Target{Queue: 2 + q})
		}
		m.Lock()
		m.store.PutAll(segment.Source{}, targets, segment.Record{Body: make([]byte, bodyBytes)})
		m.Unlock()

		if !g.snapshotDue() {
			t.Error("the replica waits for its turn")
		}
	})
}
