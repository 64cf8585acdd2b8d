package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Go's collector runs when the heap has grown by a share of what lives in it. On a node whose
// queues are short little lives, so that it would run many times a second, or with a larger share
// a node with a large backlog would take several times its size. So the share follows the work:
// as much room for garbage as keeps the collector at a small part of the processor's time.
const (
	// paceInterval is how often a node looks how much the collector does.
	paceInterval = time.Second
	// gcShareLow and gcShareHigh are the parts of the process's time between which the room stays.
	gcShareLow, gcShareHigh = 0.03, 0.08
	// headroomMin is the least room for garbage, and headroomBase what there may be however little lives.
	headroomMin, headroomBase = 4 << 20, 8 << 20
	// initialHeap is what Go takes for living before the first collection.
	initialHeap = 4 << 20
	// headroomRatioMin is the least room for garbage as a part of what lives. The most is about as much again.
	headroomRatioMin = 0.25
)

// heapStats are what decisions on the heap rest on.
type heapStats struct {
	allocated   uint64  // bytes since the start
	live        uint64  // bytes that the last collection found in use
	reclaimable uint64  // bytes that the process holds and nothing lives in
	gc, all     float64 // processor seconds since the start, of the collector and of the process
}

// gcPacer is how much room for garbage there is between collections.
type gcPacer struct{ headroom float64 }

// adjust changes the room by what the collector has done since before.
func (p *gcPacer) adjust(before, now *heapStats) {
	if busy := now.all - before.all; busy > 0 {
		switch share := (now.gc - before.gc) / busy; {
		case share > gcShareHigh:
			p.headroom *= 1.5
		case share < gcShareLow:
			p.headroom *= 0.8
		}
	}
}

// percent is the share of what lives by which the heap may grow, as GOGC has it.
func (p *gcPacer) percent(liveBytes uint64) int {
	live := float64(max(liveBytes, initialHeap))
	p.headroom = min(max(p.headroom, headroomMin, live*headroomRatioMin), max(headroomBase, live-headroomBase))
	return int(100 * p.headroom / live)
}

// paceCollector sets the collector's pace until ctx ends: after each collection, since the share is one of
// what lives then.
func paceCollector(ctx context.Context) {
	tick := time.NewTicker(paceInterval)
	defer tick.Stop()
	collected := notifyGC()
	before, p, percent := readHeap(), gcPacer{}, 0
	for {
		now := readHeap()
		// To change it stops the process for a moment: not for a trifle.
		if want := p.percent(now.live); want < percent*9/10 || want > percent*11/10 {
			percent = want
			debug.SetGCPercent(percent)
		}
		select {
		case <-collected:
		case <-tick.C:
			now = readHeap()
			p.adjust(&before, &now)
			before = now
		case <-ctx.Done():
			return
		}
	}
}

// notifyGC returns a mailbox that has something after a collection. A finalizer tells: Go runs it then, and it
// puts itself in place again.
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
	// trimInterval is how often a node looks whether it is at rest.
	trimInterval = 5 * time.Second
	// trimIdleBytes is how much a node at rest allocates in that time at most.
	trimIdleBytes = 8 << 20
	// trimMinBytes is what there must be to give back. At rest that much takes
	// a minute or more to gather, so that looking for it costs next to nothing.
	trimMinBytes = 12 << 20
)

// trimHeap gives memory back to the operating system whenever the node has
// come to rest: the collector leaves room for garbage, and a node that does
// nothing never fills it. Returns when ctx ends.
func trimHeap(ctx context.Context) {
	tick := time.NewTicker(trimInterval)
	defer tick.Stop()
	before := readHeap()
	for first := true; ; first = false {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now := readHeap()
		if now.shouldTrim(before) || first && now.isIdle(before) {
			debug.FreeOSMemory()
		}
		before = now
	}
}

func (h heapStats) shouldTrim(before heapStats) bool {
	return h.isIdle(before) && h.reclaimable >= trimMinBytes
}

func (h heapStats) isIdle(before heapStats) bool {
	return h.allocated-before.allocated <= trimIdleBytes
}

func readHeap() heapStats {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/gc/mark/idle:cpu-seconds"},
	}
	metrics.Read(s)
	n := func(i int) uint64 { return s[i].Value.Uint64() }
	retained, gc := n(2)+n(3), s[4].Value.Float64()-s[5].Value.Float64() // what it does while there is nothing else to do costs nothing
	return heapStats{allocated: n(0), live: n(1), reclaimable: retained - min(retained, n(1)), gc: gc, all: processorTime().Seconds()}
}
