package raftgroup

import (
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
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
