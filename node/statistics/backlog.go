package statistics

import (
	"math"
	"slices"

	"warren/broker/shard"
	"warren/management/api"
)

const (
	// trendTicks is the number of sampling intervals (ticks) from which a queue's trend is computed.
	trendTicks = 60 / tickSeconds
	// A queue must have grown for growingTicks, or shrunk for drainingTicks, to count as growing or draining.
	growingTicks  = 30 / tickSeconds
	drainingTicks = 15 / tickSeconds
	// noiseMin is the largest change in depth that is always treated as noise.
	noiseMin = 2
)

// backlogColumns maps sortable columns to the values of an api.Backlog, in thousandths.
var backlogColumns = map[string]func(*api.Backlog) int64{
	"oldest_message_age": func(b *api.Backlog) int64 { return b.AgeMs },
	"backlog_rate":       func(b *api.Backlog) int64 { return int64(b.Rate * 1000) },
	"time_to_empty":      func(b *api.Backlog) int64 { return b.EmptyInSeconds * 1000 },
}

// Backlog returns the age and the trend of a queue that this node leads, or nil if the queue is empty.
func (s *Sampler) Backlog(q *shard.QueueStats) *api.Backlog {
	if q.Ready+q.Unacked == 0 {
		return nil
	}
	b := &api.Backlog{AgeMs: q.Oldest.AgeMs, LowerBound: !q.Oldest.Exact}
	b.Trend, b.Rate = trendOf(s.recentSamples(q))
	if b.Trend == api.Draining {
		b.EmptyInSeconds = int64(math.Ceil(float64(q.Ready+q.Unacked) / -b.Rate))
	}
	return b
}

type depthSample struct{ depth, published int64 }

// recentSamples returns the samples in the trend window that were taken in the current term, oldest first.
func (s *Sampler) recentSamples(q *shard.QueueStats) []depthSample {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := q.Since.Unix()/tickSeconds + 1
	all := make([]depthSample, 0, trendTicks+1)
	x := s.objects.extendedSeries(key{Kind: byte(api.ObjectQueue), ID: uint64(q.ID)}, from, queueRowBefore(q))
	x.eachRow(s.tick, 1, int(max(0, min(trendTicks, s.tick-from)+1)), func(row []int64) {
		all = append(all, depthSample{depth: row[0] + row[1], published: row[2]}) // see queueNames
	})
	slices.Reverse(all)
	return all
}

// trendOf returns the direction of a queue's depth and its change per second. A single step, such as a burst
// or a purge, has no direction. Growth is tested first, so that accumulating bursts do not count as draining.
func trendOf(samples []depthSample) (trend string, rate float64) {
	if len(samples) <= drainingTicks {
		return "", 0
	}
	minIndex, maxIndex := 0, 0 // the latest occurrence of each
	for i, x := range samples {
		if x.depth <= samples[minIndex].depth {
			minIndex = i
		}
		if x.depth >= samples[maxIndex].depth {
			maxIndex = i
		}
	}
	if window := samples[minIndex:]; len(window) > growingTicks && isSustainedChange(window, 1) {
		return api.Growing, slope(window[len(window)/3:]) // skips an initial step, such as after a move
	}
	if window := samples[maxIndex:]; len(window) > drainingTicks && isSustainedChange(window, -1) {
		return api.Draining, slope(window[len(window)/3:])
	}
	if len(samples) > growingTicks && math.Abs(float64(samples[len(samples)-1].depth-samples[0].depth)) <= noiseThreshold(samples) {
		return api.Steady, 0
	}
	return "", 0
}

// isSustainedChange reports whether the depth rises (sign 1) or falls (sign -1) from each third of window to
// the next, and in total by more than noise. To ignore spikes, it compares the minimum of each third for a
// rise, and the maximum for a fall.
func isSustainedChange(window []depthSample, sign int64) bool {
	var minima [3]int64
	for i := range minima {
		minima[i] = math.MaxInt64
		for _, x := range window[i*len(window)/3 : (i+1)*len(window)/3] {
			minima[i] = min(minima[i], sign*x.depth)
		}
	}
	return minima[0] < minima[1] && minima[1] < minima[2] && float64(minima[2]-minima[0]) > noiseThreshold(window) &&
		float64(sign)*slope(window[len(window)/3:]) > 0
}

// noiseThreshold is how far the depth may drift by chance while consumers keep up: two standard deviations of
// the number of messages that have passed through, and at least noiseMin.
func noiseThreshold(window []depthSample) float64 {
	first, last := window[0], window[len(window)-1]
	throughput := last.published - first.published - max(0, last.depth-first.depth)
	return max(noiseMin, 2*math.Sqrt(float64(max(0, throughput))))
}

func slope(window []depthSample) float64 {
	return float64(window[len(window)-1].depth-window[0].depth) / float64((len(window)-1)*tickSeconds)
}
