package server

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestMemoryLimitFollowsTarget(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	var limiter memoryLimiter
	for target, want := range map[uint64]int64{0: math.MaxInt64, 1 << 30: 1 << 30, math.MaxUint64: math.MaxInt64} {
		limiter.setTarget(target, 0)
		if got := debug.SetMemoryLimit(-1); got != want {
			t.Errorf("target %d: limit = %d, want %d", target, got, want)
		}
	}
}

func TestLimitUsesTheSpaceBelowTheAlarmOnlyIfGarbageNeedsIt(t *testing.T) {
	const targetMiB = 850 // for an alarm at 1000
	for liveMiB, wantMiB := range map[uint64]uint64{600: targetMiB, 700: 903, 800: 943, 1000: 1096} {
		got := footprint{live: liveMiB << 20}.limitFor(targetMiB<<20, 2000<<20) >> 20
		if got != wantMiB {
			t.Errorf("limit for a live heap of %d MiB = %d MiB, want %d", liveMiB, got, wantMiB)
		}
	}
}

func TestHighAlarmLeavesNoExtraSpaceForGarbage(t *testing.T) {
	const target, total = 850 << 20, 1000 << 20
	got := footprint{live: 750 << 20}.limitFor(target, total)
	if got != target {
		t.Errorf("limit = %d, want the target %d", got, target)
	}
}

func TestLiveHeapAboveTargetDoesNotCollectContinuously(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const liveBytes, garbageBytes, blockBytes = 128 << 20, 32 << 20, 64 << 10
	live := make([]byte, liveBytes)
	runtime.GC()
	var limiter memoryLimiter
	limiter.setTarget(liveBytes/2, 0)

	var before, after runtime.MemStats
	var block []byte
	runtime.ReadMemStats(&before)
	for range garbageBytes / blockBytes {
		block = append(block[:0:0], live[:blockBytes]...)
		runtime.Gosched()
	}
	runtime.ReadMemStats(&after)
	if got, wantMax := after.NumGC-before.NumGC, uint32(garbageBytes>>20); got > wantMax {
		t.Errorf("%d collections for %d MiB of garbage, want at most %d", got, garbageBytes>>20, wantMax)
	}

	runtime.KeepAlive(live)
	runtime.GC()
	limiter.updateLimit()
	if got := debug.SetMemoryLimit(-1); got != liveBytes/2 {
		t.Errorf("limit after the heap has shrunk = %d, want the target %d", got, liveBytes/2)
	}
}
