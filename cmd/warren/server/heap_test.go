package server

import (
	"runtime"
	"testing"

	"warren/internal/testwait"
)

func TestShouldTrim(t *testing.T) {
	before := heapStats{allocated: 1 << 30}
	for _, tt := range []struct {
		name string
		now  heapStats
		want bool
	}{
		{"idle, much reclaimable", heapStats{allocated: before.allocated + 1<<20, reclaimable: 200 << 20}, true},
		{"idle, little reclaimable", heapStats{allocated: before.allocated + 1<<20, reclaimable: 10 << 20}, false},
		{"busy", heapStats{allocated: before.allocated + 100<<20, reclaimable: 200 << 20}, false},
	} {
		if got := tt.now.shouldTrim(before); got != tt.want {
			t.Errorf("%s: shouldTrim = %v", tt.name, got)
		}
	}
}

func TestHeadroomFollowsGCLoad(t *testing.T) {
	const live = 16 << 20
	p, now := gcPacer{}, heapStats{live: live}
	runOneSecond := func(share float64) int {
		before := now
		now.gcCPU, now.totalCPU = now.gcCPU+share, now.totalCPU+1
		p.adjustHeadroom(&before, &now)
		return p.gcPercent(now.live)
	}
	p.gcPercent(live)
	idlePercent := runOneSecond(0)
	if want := 100 * headroomMin / live; idlePercent != want {
		t.Errorf("idle GOGC = %d %%, want %d %%", idlePercent, want)
	}
	if loadedPercent := runOneSecond(0.1); loadedPercent <= idlePercent {
		t.Errorf("GOGC under load = %d %%, want an increase", loadedPercent)
	}
	for range 100 {
		runOneSecond(0.1)
	}
	if maxPercent := runOneSecond(0.1); maxPercent != 100*headroomBase/live {
		t.Errorf("maximum GOGC = %d %%", maxPercent)
	}
	for range 100 {
		runOneSecond(0)
	}
	if got := runOneSecond(0); got != idlePercent {
		t.Errorf("GOGC after the load ended = %d %%", got)
	}
	if now.live = 1 << 30; runOneSecond(0.1) < 25 {
		t.Error("GOGC for a large heap is below 25")
	}
}

// Before the first collection, Go applies the percentage to initialHeap.
func TestFirstCollectionUsesMinimumHeadroom(t *testing.T) {
	if first := initialHeap / 100 * new(gcPacer).gcPercent(0); first > headroomMin {
		t.Errorf("first collection after %d bytes, want %d", first, headroomMin)
	}
}

func TestNotifyGC(t *testing.T) {
	done := notifyGC()
	for range 3 {
		// A collection that starts before the finalizer has registered itself again is not reported.
		testwait.For(t, "a notification after a collection", func() bool {
			runtime.GC()
			return len(done) > 0
		})
		<-done
	}
}

func TestReadHeapCountsAllocations(t *testing.T) {
	before := readHeap()
	garbage := make([]byte, 64<<20)
	runtime.KeepAlive(garbage)
	if now := readHeap(); now.allocated-before.allocated < 64<<20 {
		t.Errorf("heap stats went from %+v to %+v, want 64 MiB more allocated", before, now)
	}
}
