package background

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A write is slow if it takes slowFactor times as long as usual, plus slowMargin.
	slowFactor = 2
	slowMargin = 2 * time.Millisecond
	// usualMemory is about how many writes the usual duration covers.
	usualMemory = 64
)

// latencyBounds are the upper bounds of the histogram's buckets.
var latencyBounds = [...]time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 5 * time.Second,
}

// logLatency records the durations of the log's writes. Concurrent writes, as of several Bolt logs, may overwrite each
// other's change of usualNanos, which is only an estimate.
type logLatency struct {
	usualNanos atomic.Int64
	slowCount  atomic.Uint64
	totalNanos atomic.Int64
	buckets    [len(latencyBounds) + 1]atomic.Uint64
}

func (l *logLatency) record(took time.Duration) {
	bucket, _ := slices.BinarySearch(latencyBounds[:], took)
	l.buckets[bucket].Add(1)
	l.totalNanos.Add(int64(took))

	usual := time.Duration(l.usualNanos.Load())
	limit := slowFactor*usual + slowMargin
	if took > limit {
		l.slowCount.Add(1)
	}

	// A stall counts only up to the limit, or it would make the next stalls look usual.
	l.usualNanos.Store(int64(usual + (min(took, limit)-usual)/usualMemory))
}

// histogram returns the cumulative counts by upper bound, the count of all writes, and their total duration.
func (l *logLatency) histogram() (counts map[time.Duration]uint64, count uint64, total time.Duration) {
	counts = make(map[time.Duration]uint64, len(latencyBounds))
	for i, bound := range latencyBounds {
		count += l.buckets[i].Load()
		counts[bound] = count
	}

	count += l.buckets[len(latencyBounds)].Load()
	return counts, count, time.Duration(l.totalNanos.Load())
}
