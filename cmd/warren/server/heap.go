package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"warren/internal/tick"
)

// Go's collector runs when the heap has grown by a percentage of the live heap. With short queues the live
// heap is small, so a fixed percentage would collect many times a second, while a higher one would multiply
// the memory of a node with a large backlog. The pacer therefore adjusts the headroom for garbage to keep the
// collector at a small fraction of the CPU time.
const (
	// paceInterval is how often the collector's CPU use is sampled.
	paceInterval = time.Second
	// The headroom is unchanged while the collector's CPU share is between gcShareLow and gcShareHigh.
	gcShareLow, gcShareHigh = 0.015, 0.03
	// headroomMin is the minimum headroom. Up to headroomBase is allowed however small the live heap is.
	headroomMin, headroomBase = 4 << 20, 16 << 20
	// initialHeap is the live heap that Go assumes before the first collection.
	initialHeap = 4 << 20
	// headroomRatioMin is the minimum headroom as a fraction of the live heap. The maximum is about the size
	// of the live heap.
	headroomRatioMin = 0.25
)

// heapStats is a sample of the runtime's heap and CPU metrics.
type heapStats struct {
	allocated       uint64  // bytes since the start
	live            uint64  // bytes that the last collection found in use
	reclaimable     uint64  // bytes that the heap holds beyond the live objects
	gcCPU, totalCPU float64 // CPU seconds since the start, of the collector and of the process
}

// gcPacer holds the headroom: the bytes of garbage allowed between collections.
type gcPacer struct{ headroom float64 }

// adjustHeadroom changes the headroom according to the collector's CPU share between two samples.
func (p *gcPacer) adjustHeadroom(prev, cur *heapStats) {
	if busy := cur.totalCPU - prev.totalCPU; busy > 0 {
		switch share := (cur.gcCPU - prev.gcCPU) / busy; {
		case share > gcShareHigh:
			p.headroom *= 1.5
		case share < gcShareLow:
			p.headroom *= 0.8
		}
	}
}

// gcPercent clamps the headroom and returns it as a GOGC percentage of the live heap.
func (p *gcPacer) gcPercent(liveBytes uint64) int {
	live := float64(max(liveBytes, initialHeap))
	p.headroom = min(max(p.headroom, headroomMin, live*headroomRatioMin), max(headroomBase, live-headroomBase))
	return int(100 * p.headroom / live)
}

// paceCollector updates GOGC until ctx ends. It does so after each collection, because the percentage is
// relative to the live heap.
func paceCollector(ctx context.Context) {
	due := tick.After(paceInterval)
	collected := notifyGC()
	prev, p, percent := readHeap(), gcPacer{}, 0
	for {
		cur := readHeap()
		// SetGCPercent stops the world, so skip small changes.
		if want := p.gcPercent(cur.live); want < percent*9/10 || want > percent*11/10 {
			percent = want
			debug.SetGCPercent(percent)
		}
		select {
		case <-collected:
		case <-due:
			due = tick.After(paceInterval)
			cur = readHeap()
			p.adjustHeadroom(&prev, &cur)
			prev = cur
		case <-ctx.Done():
			return
		}
	}
}

// notifyGC returns a channel that is signaled after each collection, by a finalizer that re-registers itself.
func notifyGC() <-chan struct{} {
	done := make(chan struct{}, 1)
	var finalizer func(*heapStats)
	finalizer = func(x *heapStats) {
		select {
		case done <- struct{}{}:
		default:
		}
		runtime.SetFinalizer(x, finalizer)
	}
	runtime.SetFinalizer(&heapStats{}, finalizer)
	return done
}

const (
	// trimInterval is how often the node checks whether it is idle.
	trimInterval = 5 * time.Second
	// trimIdleBytes is the most that an idle node allocates per interval.
	trimIdleBytes = 8 << 20
	// trimMinBytes is the least reclaimable memory that triggers a trim. An idle node takes a minute or more
	// to accumulate that much, so trimming costs almost nothing.
	trimMinBytes = 12 << 20
)

// trimHeap returns memory to the operating system whenever the node is idle, because an idle node never uses
// the collector's headroom. It runs until ctx ends.
func trimHeap(ctx context.Context) {
	tick := time.NewTicker(trimInterval)
	defer tick.Stop()
	prev := readHeap()
	for first := true; ; first = false {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		cur := readHeap()
		if cur.shouldTrim(prev) || first && cur.isIdle(prev) {
			debug.FreeOSMemory()
		}
		prev = cur
	}
}

func (h heapStats) shouldTrim(prev heapStats) bool {
	return h.isIdle(prev) && h.reclaimable >= trimMinBytes
}

func (h heapStats) isIdle(prev heapStats) bool {
	return h.allocated-prev.allocated <= trimIdleBytes
}

func readHeap() heapStats {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/gc/mark/idle:cpu-seconds"},
	}
	metrics.Read(s)
	n := func(i int) uint64 { return s[i].Value.Uint64() }
	retained, gc := n(2)+n(3), s[4].Value.Float64()-s[5].Value.Float64() // idle-time marking is free
	return heapStats{allocated: n(0), live: n(1), reclaimable: retained - min(retained, n(1)), gcCPU: gc, totalCPU: processorTime().Seconds()}
}
