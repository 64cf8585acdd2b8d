package raftgroup

import (
	"strings"
	"testing"
	"testing/synctest"

	"warren/cluster/clustertest"
)

// fillMiB is an amount of log data that is too small to trigger a snapshot for any reason but WAL recycling.
const fillMiB = 15

// fillLog writes mib MiB to a WAL with 1 MiB files. The machine keeps none of the data.
func fillLog(c *memCluster, l *memNode, mib int) {
	for range 4 * mib {
		c.mustPropose(l, strings.Repeat("x", 250<<10))
		l.machine.Mu.Lock()
		l.machine.Entries, l.machine.Indexes = nil, nil
		l.machine.Mu.Unlock()
		synctest.Wait()
	}
}

func TestSmallStateRecyclesWALFiles(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 1)
		fillLog(c, l, fillMiB)
		if s := l.wal.Stats(); s.Recycled == 0 {
			t.Errorf("the WAL has %d files and recycled %d, want some recycled", s.Files, s.Recycled)
		}
	})
}

func TestLargeStateSkipsRecyclingSnapshot(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines, l := startBodyCluster(t, 1)
		machines[l].bodyBytes.Store(4 << 20)
		fillLog(c, l, fillMiB)
		if n := l.group.Stats().Snapshots; n > 0 {
			t.Errorf("%d snapshots were taken, want none", n)
		}
	})
}
