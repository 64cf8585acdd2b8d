package raftgroup

import (
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// A crash between storing the first term and storing the first entry leaves a group that is not bootstrapped.
// The next start must complete the bootstrap, even if an older build has raised the stored term since.
func TestInterruptedBootstrapCompletesOnRestart(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		for _, term := range []uint64{0, 1, 7} {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c := newMemCluster(t, size, size, false)
				for _, n := range c.nodes {
					withStores(t, n, func(s *groupStores) { clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, term)) })
				}
				c.start()
				defer c.stop()
				l := c.leader()
				c.mustPropose(l, "x")
				c.waitConverged(l)
				if got := l.group.Term(); got <= term {
					t.Errorf("leader's term = %d, want more than %d", got, term)
				}
				clustertest.Pause(time.Second)
			})
		}
	}
}

func TestStartupScanSkipsEntryData(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _ := newStoppedCluster(t)
		defer c.stop()
		c.start()
		for _, n := range c.nodes {
			if readCount, total := n.group.stores.log.Stats().CacheMisses, n.group.LastIndex(); readCount > total/2 {
				t.Errorf("%s has read %d of %d entries", n.id, readCount, total)
			}
		}
	})
}
