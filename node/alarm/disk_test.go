package alarm

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
)

// smallDiskMonitor watches a disk of 1000 MiB, whose limit is 50 MiB.
func smallDiskMonitor(freeMiB func() uint64) *Monitor {
	return &Monitor{
		wake:       make(chan struct{}, 1),
		MemoryUsed: func() (uint64, bool) { return 0, true },
		DiskSpace:  func(string) (uint64, uint64, bool) { return freeMiB() << 20, 1000 << 20, true },
	}
}

func TestFastWriterIsNoticedAtTheLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		start := time.Now()
		freeMiB := func() uint64 { return uint64(max(0, 900-time.Since(start).Milliseconds())) }
		m := smallDiskMonitor(freeMiB)
		go m.watchDisk(t.Context())
		<-m.wake
		if got := freeMiB(); got < 40 || got >= 50 {
			t.Errorf("the alarm was checked with %d MiB free", got)
		}
	})
}

func TestFewInodesRaiseTheDiskAlarm(t *testing.T) {
	m := smallDiskMonitor(func() uint64 { return 900 })
	for _, c := range []struct {
		free, total uint64
		want        bool
	}{{128, 1e6, false}, {127, 1e6, true}, {130, 1e6, true}, {140, 1e6, false}, {30, 200, false}, {0, 200, true}, {0, 0, false}} {
		m.inodes = func() (free, total uint64) { return c.free, c.total }
		if got := pollReason(m); strings.Contains(got, "inodes") != c.want {
			t.Errorf("with %d of %d inodes free: %q", c.free, c.total, got)
		}
	}
}

func TestReclaimRunsUntilTheMarginIsFree(t *testing.T) {
	for freeMiB, want := range map[uint64][]bool{900: nil, 200: {false}, 10: {true, true, true}} {
		m := smallDiskMonitor(func() uint64 { return freeMiB })
		var alarms []bool
		m.Reclaim = func(_ context.Context, alarm bool) bool {
			alarms = append(alarms, alarm)
			freeMiB += 100
			return true
		}
		m.reclaimMargin(t.Context())
		if !slices.Equal(alarms, want) {
			t.Errorf("steps = %v, want %v", alarms, want)
		}
	}
}
