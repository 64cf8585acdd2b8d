package raftgroup

import (
	"strings"
	"testing"
	"testing/synctest"

	"warren/cluster/clustertest"
)

func TestFollowerEvictsAppliedEntries(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 3)
		c.mustProposeMany(l, strings.Repeat("x", 1000), 100)
		f := c.others(l)[0]
		c.waitConverged(f)
		synctest.Wait()
		if n := f.group.stores.log.Stats().CachedBytes; n > 2000 {
			t.Errorf("CachedBytes = %d, want at most 2000", n)
		}
	})
}
