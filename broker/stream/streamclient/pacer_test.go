package streamclient

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/internal/simtime"
)

// unpacedRate is the rate of the tests' reader when it does not wait.
const unpacedRate = 1 << 30

// simulateReads simulates a paced reader for the given duration, and returns its rate in bytes per second.
func simulateReads(p *Pacer, duration time.Duration) float64 {
	const size = 256 << 10
	start, bytes := time.Now(), 0
	for ; time.Since(start) < duration; bytes += size {
		time.Sleep(size*time.Second/unpacedRate + p.Charge(size))
	}
	return float64(bytes) / time.Since(start).Seconds()
}

func checkRate(t *testing.T, got, want float64) {
	t.Helper()
	if got < 0.95*want || got > 1.05*want {
		t.Errorf("read %.0f bytes/s, want %.0f", got, want)
	}
}

func TestRateFollowsContention(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		contended := false
		p := NewPacer(func() bool { return contended })
		checkRate(t, simulateReads(p, time.Second), unpacedRate)
		contended = true
		simulateReads(p, time.Second)
		checkRate(t, simulateReads(p, 5*time.Second), RateMin)
		contended = false
		simulateReads(p, 3*time.Second)
		checkRate(t, simulateReads(p, time.Second), unpacedRate)
	})
}

func TestLimitResetsAfterIdle(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := NewPacer(func() bool { return true })
		simulateReads(p, time.Second)
		time.Sleep(2 * idleReset)
		if delay := p.Charge(RateMin); delay != 0 {
			t.Errorf("delay of the first read after an idle period = %v, want 0", delay)
		}
	})
}

// saturateCPUs makes goroutines wait for a CPU, for several times maxSchedLatency.
func saturateCPUs() {
	var wg sync.WaitGroup
	for range 8 * runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for range 16 { // the runtime samples one wait in 8
				for start := time.Now(); time.Since(start) < maxSchedLatency; {
				}
				runtime.Gosched()
			}
		})
	}
	wg.Wait()
}

func TestContentionRequiresAppliedEntries(t *testing.T) {
	longtest.Require(t, "measures real time")
	var applied atomic.Uint64
	contended := Contention(applied.Load)
	contended()
	saturateCPUs()
	if contended() {
		t.Error("a busy node that applies no entries reports contention")
	}
	applied.Add(1)
	saturateCPUs()
	if !contended() {
		t.Error("a busy node that applies entries reports no contention")
	}
}
