package raftgroup

import (
	"strings"
	"testing"
	"testing/synctest"

	"warren/cluster/clustertest"
)

// fillMiB is too little for any other reason for a snapshot.
const fillMiB = 15

// fillLog writes so many MiB to a log whose files have one each, of a machine that keeps none of it.
func fillLog(c *memCluster, l *memNode, mib int) {
	for range 4 * mib {
		c.mustPropose(l, strings.Repeat("x", 250<<10))
		l.machine.mu.Lock()
		l.machine.entries, l.machine.indexes = nil, nil
		l.machine.mu.Unlock()
		synctest.Wait()
	}
}

func TestSmallStateRecyclesWALFiles(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		c, _, l := bodyCluster(t, 1)
		fillLog(c, l, fillMiB)
		if s := l.wal.Stats(); s.Recycled == 0 {
			t.Errorf("%d files, %d were used again", s.Files, s.Recycled)
		}
	})
}

func TestLargeStateSkipsRecyclingSnapshot(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		c, all, l := bodyCluster(t, 1)
		all[l].bodies.Store(4 << 20)
		fillLog(c, l, fillMiB)
		if n := l.group.Stats().Snapshots; n > 0 {
			t.Errorf("%d snapshots", n)
		}
	})
}
