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
	// paceEvery is how often a node looks how much the collector does.
	paceEvery = time.Second
	// gcShareLow and gcShareHigh are the parts of the process's time between which the room stays.
	gcShareLow, gcShareHigh = 0.03, 0.08
	// roomLeast is the least room for garbage, and roomAny what there may be however little lives.
	roomLeast, roomAny = 4 << 20, 8 << 20
	// heapBegin is what Go takes for living before the first collection.
	heapBegin = 4 << 20
	// roomShareLeast is the least room for garbage as a part of what lives. The most is about as much again.
	roomShareLeast = 0.25
)

// heapFigures are what decisions on the heap rest on.
type heapFigures struct {
	allocated uint64  // bytes since the start
	live      uint64  // bytes that the last collection found in use
	spare     uint64  // bytes that the process holds and nothing lives in
	gc, all   float64 // processor seconds since the start, of the collector and of the process
}

// pace is how much room for garbage there is between collections.
type pace struct{ room float64 }

// follow changes the room by what the collector has done since before.
func (p *pace) follow(before, now *heapFigures) {
	if busy := now.all - before.all; busy > 0 {
		switch share := (now.gc - before.gc) / busy; {
		case share > gcShareHigh:
			p.room *= 1.5
		case share < gcShareLow:
			p.room *= 0.8
		}
	}
}

// percent is the share of what lives by which the heap may grow, as GOGC has it.
func (p *pace) percent(alive uint64) int {
	live := float64(max(alive, heapBegin))
	p.room = min(max(p.room, roomLeast, live*roomShareLeast), max(roomAny, live-roomAny))
	return int(100 * p.room / live)
}

// paceCollector sets the collector's pace until ctx ends: after each collection, since the share is one of
// what lives then.
func paceCollector(ctx context.Context) {
	tick := time.NewTicker(paceEvery)
	defer tick.Stop()
	collected := collections()
	before, p, percent := readHeap(), pace{}, 0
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
			p.follow(&before, &now)
			before = now
		case <-ctx.Done():
			return
		}
	}
}

// collections returns a mailbox that has something after a collection. A finalizer tells: Go runs it then, and it
// puts itself in place again.
func collections() <-chan struct{} {
	done := make(chan struct{}, 1)
	var tell func(*heapFigures)
	tell = func(x *heapFigures) {
		select {
		case done <- struct{}{}:
		default:
		}
		runtime.SetFinalizer(x, tell)
	}
	runtime.SetFinalizer(&heapFigures{}, tell)
	return done
}

const (
	// trimEvery is how often a node looks whether it is at rest.
	trimEvery = 5 * time.Second
	// trimRestBytes is how much a node at rest allocates in that time at most.
	trimRestBytes = 8 << 20
	// trimWorthBytes is what there must be to give back. At rest that much takes
	// a minute or more to gather, so that looking for it costs next to nothing.
	trimWorthBytes = 12 << 20
)

// trimHeap gives memory back to the operating system whenever the node has
// come to rest: the collector leaves room for garbage, and a node that does
// nothing never fills it. Returns when ctx ends.
func trimHeap(ctx context.Context) {
	tick := time.NewTicker(trimEvery)
	defer tick.Stop()
	before := readHeap()
	for first := true; ; first = false {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now := readHeap()
		if now.worthTrimming(before) || first && now.rests(before) {
			debug.FreeOSMemory()
		}
		before = now
	}
}

func (h heapFigures) worthTrimming(before heapFigures) bool {
	return h.rests(before) && h.spare >= trimWorthBytes
}

func (h heapFigures) rests(before heapFigures) bool {
	return h.allocated-before.allocated <= trimRestBytes
}

func readHeap() heapFigures {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/gc/mark/idle:cpu-seconds"},
	}
	metrics.Read(s)
	n := func(i int) uint64 { return s[i].Value.Uint64() }
	held, gc := n(2)+n(3), s[4].Value.Float64()-s[5].Value.Float64() // what it does while there is nothing else to do costs nothing
	return heapFigures{allocated: n(0), live: n(1), spare: held - min(held, n(1)), gc: gc, all: processorTime().Seconds()}
}
