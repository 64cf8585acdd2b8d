package admission

import (
	"slices"
	"sync"
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestFullLineDelaysOnlyItsProtocol(t *testing.T) {
	testFullLine(t, SlotsMax, func() bool { return false })
	testFullLine(t, scarceSlotsMax, func() bool { return true })
}

func testFullLine(t *testing.T, slots int, isScarce func() bool) {
	simtime.Test(t, func(t *testing.T) {
		var lines Lines
		var leave func()
		for range slots {
			leave = lines.Enter(t.Context(), "mqtt", isScarce)
		}
		if lines.Enter(t.Context(), "mqtt", isScarce) != nil {
			t.Error("a full line admitted a client")
		}
		if lines.Enter(t.Context(), "amqp", isScarce) == nil {
			t.Error("a client of another protocol was refused")
		}
		time.AfterFunc(WaitMax/2, leave)
		if lines.Enter(t.Context(), "mqtt", isScarce) == nil {
			t.Error("a waiting client did not get the free slot")
		}
	})
}

func newLoadedPacer(scarcity, messageRate float64) *Pacer {
	start := time.Now()
	defer time.Sleep(time.Second)
	return NewPacer(Load{
		CPUs:        2,
		CPUScarcity: func() float64 { return scarcity },
		Messages:    func() uint64 { return uint64(time.Since(start).Seconds() * messageRate) },
	})
}

// arrive returns the delays of clients that arrive at an interval.
func arrive(t *testing.T, p *Pacer, clients int, interval time.Duration) []time.Duration {
	delays := make([]time.Duration, clients)
	var wg sync.WaitGroup
	for i := range delays {
		wg.Go(func() {
			start := time.Now()
			p.Wait(t.Context())
			delays[i] = time.Since(start)
		})
		time.Sleep(interval)
	}
	wg.Wait()
	return delays
}

func TestCrowdIsSpreadOnlyWhileItCompetesWithMessages(t *testing.T) {
	for name, c := range map[string]struct {
		scarcity, messageRate float64
		clients               int
		medianMin, longestMax time.Duration
	}{
		"free CPU":     {0.2, 50_000, 1000, 0, 0},
		"few messages": {1, 10, 1000, 0, 0},
		"small group":  {1, 50_000, 30, 0, 0},
		"crowd":        {1, 50_000, 200, 300 * time.Millisecond, 5 * time.Second},
		"large crowd":  {1, 50_000, 3000, 2 * time.Second, DelayMax},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				delays := arrive(t, newLoadedPacer(c.scarcity, c.messageRate), c.clients, time.Microsecond)
				median, longest := delays[c.clients/2], slices.Max(delays)
				if median < c.medianMin || longest > c.longestMax {
					t.Errorf("the median delay is %v, and the longest %v", median, longest)
				}
			})
		})
	}
}

func TestSteadyLoginsAreNoSurge(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const rate = 3 * loginRatePerCPU
		delays := arrive(t, newLoadedPacer(1, 50_000), 90*rate, time.Second/rate)
		first, last := delays[10*rate], delays[len(delays)-1]
		if first == 0 || last != 0 {
			t.Errorf("the delay is %v after 10 s, and %v after 90 s", first, last)
		}
	})
}
