// Package costtest measures memory and CPU time in tests.
//
// No measurement is exact, so a test sets its limit far from the figures of both the right and the wrong
// behaviour. A test that measures must not call t.Parallel, because the heap belongs to the whole process.
package costtest

import (
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"warren/internal/longtest"
)

const (
	// smallRuns is the number of small runs that together have the size of the large run. If the work is
	// quadratic, the large run takes this many times longer than all small runs together.
	smallRuns = 64
	// ratioMax is how many times longer the large run may take. Cache effects and logarithmic factors make
	// it 1 to 3 for linear work.
	ratioMax = 6
	// Linear takes up to samplesMax samples, until the small runs have taken measuredMin together. An interrupt
	// can multiply a short time, but it only adds, so the shortest sample counts.
	samplesMax, measuredMin = 3, 50 * time.Millisecond
	// uncollectedBytesMax is the memory use at which garbage is collected even during CPUTime.
	uncollectedBytesMax = 1 << 30
)

// Linear fails the test if one run of size n takes much more CPU time than many small runs of the same total
// size. prepare sets up a run of the given size, and returns the work, which must stay on the calling goroutine.
// n must be so large that a quadratic term would be over 15 times the linear one.
//
// It makes the test a long one, because other programs change CPU times through the caches that they share.
func Linear(t testing.TB, n int, prepare func(n int) (work func())) {
	t.Helper()
	longtest.Require(t, "compares CPU times")

	var smallSamples, largeSamples []time.Duration
	for measured := time.Duration(0); measured < measuredMin && len(smallSamples) < samplesMax; {
		var works [smallRuns]func()
		for i := range works {
			works[i] = prepare(n / smallRuns)
		}
		small := CPUTime(func() {
			for _, work := range works {
				work()
			}
		})
		runtime.GC() // the large run reuses this memory, instead of paying for new pages
		measured += small
		smallSamples = append(smallSamples, small)
		largeSamples = append(largeSamples, CPUTime(prepare(n)))
	}
	small, large := slices.Min(smallSamples), slices.Min(largeSamples)
	t.Logf("one run of %d took %v, and %d runs of %d took %v", n, large, smallRuns, n/smallRuns, small)
	if large > ratioMax*(small+clockResolution) {
		t.Errorf("the large run took more than %d times as long as the small runs", ratioMax)
	}
}

// CPUTime returns the CPU time that f uses on the calling goroutine. It excludes waiting for a CPU, garbage
// collection and, on Linux, other goroutines.
func CPUTime(f func()) time.Duration {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(uncollectedBytesMax))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	start := threadCPUTime()
	f()
	return threadCPUTime() - start
}

// AllocatedBytes returns the bytes that the process allocates while f runs. The runtime and idle goroutines
// can add some tens of kilobytes.
func AllocatedBytes(f func()) int64 {
	before := memStats().TotalAlloc
	f()
	return int64(memStats().TotalAlloc - before)
}

// LiveHeapBytes returns the size of the process's reachable objects, without those in a sync.Pool. The
// difference of two calls is the memory retained in between, if the caller keeps its objects alive.
func LiveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // the second collection empties the pools
	return int64(memStats().HeapAlloc)
}

// StackBytes returns the size of all goroutine stacks, after oversized ones have shrunk.
func StackBytes() int64 {
	for range 4 { // each collection halves an oversized stack
		runtime.GC()
	}
	return int64(memStats().StackInuse)
}

func memStats() runtime.MemStats {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m
}
