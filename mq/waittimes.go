package mq

import "iter"

// waitBoundsMs are the upper bounds of the buckets of WaitTimes. Enqueue times are known to about a second.
var waitBoundsMs = [...]int64{1000, 5000, 15_000, 60_000, 300_000, 900_000, 3_600_000, 21_600_000, 86_400_000}

// WaitTimes is a histogram of the time from a message's arrival in a queue to its first delivery.
type WaitTimes struct {
	counts [len(waitBoundsMs) + 1]uint64 // the last bucket has no bound
	sumMs  uint64
}

// Observe counts one message.
func (w *WaitTimes) Observe(ms int64) {
	bucket := 0
	for bucket < len(waitBoundsMs) && ms > waitBoundsMs[bucket] {
		bucket++
	}

	w.counts[bucket]++
	w.sumMs += uint64(max(ms, 0))
}

// Add adds the counts of another histogram.
func (w *WaitTimes) Add(other *WaitTimes) {
	for i, n := range other.counts {
		w.counts[i] += n
	}
	w.sumMs += other.sumMs
}

// Buckets iterates over the upper bounds in seconds, each with the number of messages that have waited no longer.
func (w *WaitTimes) Buckets() iter.Seq2[float64, uint64] {
	return func(yield func(float64, uint64) bool) {
		total := uint64(0)
		for i, boundMs := range waitBoundsMs {
			total += w.counts[i]
			if !yield(float64(boundMs)/1000, total) {
				return
			}
		}
	}
}

// Count returns the number of messages.
func (w *WaitTimes) Count() (total uint64) {
	for _, n := range w.counts {
		total += n
	}
	return total
}

// Seconds returns the sum of their times.
func (w *WaitTimes) Seconds() float64 { return float64(w.sumMs) / 1000 }
