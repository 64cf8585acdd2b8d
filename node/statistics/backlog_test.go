package statistics

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"warren/broker/shard"
	"warren/management/api"
)

// depthSamples returns the samples of a queue that receives perTick messages per tick.
func depthSamples(perTick int64, depths ...int64) (all []depthSample) {
	for i, depth := range depths {
		all = append(all, depthSample{depth, int64(i) * perTick})
	}
	return all
}

func TestTrendOf(t *testing.T) {
	for _, tt := range []struct {
		name    string
		samples []depthSample
		trend   string
		rate    float64
	}{
		{"slow consumer", depthSamples(30, 100, 120, 140, 160, 180, 200, 220), api.Growing, 4},
		{"a trickle without a consumer", depthSamples(1, 30, 31, 32, 33, 34, 35, 36), api.Growing, 0.2},
		{"too few samples", depthSamples(30, 100, 120, 140, 160), "", 0},
		{"one burst", depthSamples(70, 0, 0, 0, 900, 900, 900, 900, 900, 900, 900, 900, 900, 900), "", 0},
		{"bursts that pile up", depthSamples(30, 0, 90, 80, 70, 160, 150, 140, 230, 220, 210, 300, 290, 280), api.Growing, 3},
		{"growth after a move", depthSamples(30, 0, 0, 0, 0, 9000, 9020, 9040, 9060, 9080, 9100, 9120, 9140, 9160), api.Growing, 4},
		{"a burst is consumed", depthSamples(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 900, 850, 800, 750), api.Draining, -10},
		{"a purge", depthSamples(0, 900, 900, 900, 900, 900, 900, 900, 900, 5, 5, 5, 5, 5), "", 0},
		{"the consumer has stopped", depthSamples(0, 900, 850, 800, 750, 750, 750, 750, 750, 750, 750, 750, 750, 750), "", 0},
		{"idle", depthSamples(0, 7, 7, 7, 7, 7, 7, 7), api.Steady, 0},
		{"drift within noise", depthSamples(500, 1000, 1004, 1009, 1011, 1018, 1020, 1025), api.Steady, 0},
	} {
		if trend, rate := trendOf(tt.samples); trend != tt.trend || math.Abs(rate-tt.rate) > 0.01 {
			t.Errorf("%s: %q at %.2f/s, want %q at %.2f/s", tt.name, trend, rate, tt.trend, tt.rate)
		}
	}
}

func TestTrendDoesNotFlickerWithRandomArrivals(t *testing.T) {
	const ticks, arrivals = 2000, 30
	for _, tt := range []struct {
		consumed        int64
		atLeast, atMost int // ticks in which the queue counts as growing
	}{{10, ticks, ticks}, {arrivals, 0, ticks / 50}} {
		random, samples, growingTickCount := rand.New(rand.NewPCG(1, 2)), []depthSample{{depth: 10_000}}, 0
		for len(samples) <= trendTicks+ticks-1 {
			last, n := samples[len(samples)-1], arrivals+int64(math.Round(random.NormFloat64()*math.Sqrt(arrivals)))
			samples = append(samples, depthSample{last.depth + n - tt.consumed, last.published + n})
			if len(samples) > trendTicks {
				if trend, _ := trendOf(samples[len(samples)-trendTicks-1:]); trend == api.Growing {
					growingTickCount++
				}
			}
		}
		if growingTickCount < tt.atLeast || growingTickCount > tt.atMost {
			t.Errorf("%d in and %d out per tick: growing in %d of %d ticks", arrivals, tt.consumed, growingTickCount, ticks)
		}
	}
}

func TestBacklogUsesOnlySamplesOfTheCurrentTerm(t *testing.T) {
	const now = 1000
	s := &Sampler{tick: now, objects: newStore(objectTicks, objectBytes)}
	q := shard.QueueStats{ID: 1, IsLeader: true, Oldest: shard.Oldest{AgeMs: 9000}}
	for tick := int64(now - trendTicks); tick <= now; tick++ {
		q.Ready = uint64(600 + 50*(now-tick))
		s.objects.add(key{Kind: byte(api.ObjectQueue), ID: 1}, tick, nil, queueRow(&q))
	}
	want := api.Backlog{AgeMs: 9000, LowerBound: true, Trend: api.Draining, Rate: -10, EmptyInSeconds: 60}
	if got := s.Backlog(&q); *got != want {
		t.Errorf("got %+v, want %+v", *got, want)
	}
	q.Since = time.Unix((now-2)*tickSeconds, 0)
	if got := s.Backlog(&q); got.Trend != "" {
		t.Errorf("after 10 s as leader: got %+v, want no trend", *got)
	}
	q.Ready = 0
	if s.Backlog(&q) != nil {
		t.Error("an empty queue has a backlog")
	}
}
