package server

import (
	"runtime"
	"testing"
	"time"
)

func TestMemoryIsGivenBackAtRestOnlyAndIfThereIsMuch(t *testing.T) {
	before := heapFigures{allocated: 1 << 30}
	for _, tt := range []struct {
		what string
		now  heapFigures
		want bool
	}{
		{"at rest, much spare", heapFigures{allocated: before.allocated + 1<<20, spare: 200 << 20}, true},
		{"at rest, little spare", heapFigures{allocated: before.allocated + 1<<20, spare: 10 << 20}, false},
		{"at work", heapFigures{allocated: before.allocated + 100<<20, spare: 200 << 20}, false},
	} {
		if got := tt.now.worthTrimming(before); got != tt.want {
			t.Errorf("%s: %v", tt.what, got)
		}
	}
}

func TestTheRoomForGarbageFollowsTheWork(t *testing.T) {
	const live = 16 << 20
	p, now := pace{}, heapFigures{live: live}
	second := func(share float64) int {
		before := now
		now.gc, now.all = now.gc+share, now.all+1
		p.follow(&before, &now)
		return p.percent(now.live)
	}
	p.percent(live)
	least := second(0)
	if want := 100 * roomLeast / live; least != want {
		t.Errorf("a node at rest has %d %% of what lives, want %d %%", least, want)
	}
	if more := second(0.1); more <= least {
		t.Errorf("the collector takes a tenth of the time, and has no more room: %d %%", more)
	}
	for range 100 {
		second(0.1)
	}
	if most := second(0.1); most != 100*(live-roomAny)/live {
		t.Errorf("the room grows to %d %%", most)
	}
	for range 100 {
		second(0)
	}
	if got := second(0); got != least {
		t.Errorf("a node that has come to rest has %d %%", got)
	}
	if now.live = 1 << 30; second(0.1) < 25 {
		t.Error("a large heap has less room than a quarter of what lives")
	}
}

// Go multiplies what it takes for living then.
func TestTheFirstCollectionComesAsSoonAsOthers(t *testing.T) {
	if first := heapBegin / 100 * new(pace).percent(0); first > roomLeast {
		t.Errorf("it comes when %d bytes are allocated, want %d", first, roomLeast)
	}
}

func TestEachCollectionIsHeardOf(t *testing.T) {
	done := collections()
	for range 3 {
		runtime.GC()
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Fatal("nobody hears of a collection")
		}
	}
}

func TestTheHeapsFiguresCountWhatIsAllocated(t *testing.T) {
	before := readHeap()
	garbage := make([]byte, 64<<20)
	runtime.KeepAlive(garbage)
	if now := readHeap(); now.allocated-before.allocated < 64<<20 {
		t.Errorf("before %+v, now %+v", before, now)
	}
}
