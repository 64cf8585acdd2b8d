package streamclient

import (
	"runtime/metrics"
	"time"
)

// maxSchedLatency is the mean wait of a runnable goroutine above which the node is short of CPU time.
const maxSchedLatency = 500 * time.Microsecond

// Contention returns a function that reports whether, since its last call, the node has applied log
// entries and has been short of CPU time. applied returns a number that changes with each entry.
//
// It measures the Go scheduler's latency. Unlike the machine's load, that rises only if this process
// waits, whether for its own goroutines, for other processes or for a container's quota.
func Contention(applied func() uint64) func() bool {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	var last schedLatency
	var lastApplied uint64
	return func() bool {
		metrics.Read(sample)
		now, nowApplied := sumLatencies(sample[0].Value.Float64Histogram()), applied()
		contended := nowApplied != lastApplied && now.seconds-last.seconds > float64(now.count-last.count)*maxSchedLatency.Seconds()
		last, lastApplied = now, nowApplied
		return contended
	}
}

// schedLatency summarizes the scheduler's latency histogram: how many times a runnable goroutine waited for a
// CPU, and the total duration of those waits.
type schedLatency struct {
	count   uint64
	seconds float64
}

// sumLatencies totals a latency histogram. It takes the lower bound of a bucket as the duration of each wait
// in it.
func sumLatencies(h *metrics.Float64Histogram) (sum schedLatency) {
	for i, count := range h.Counts {
		sum.count += count
		sum.seconds += float64(count) * max(0, h.Buckets[i])
	}
	return sum
}
