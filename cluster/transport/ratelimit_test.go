package transport

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestLimiterRate(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := &Limiter{BytesPerSecond: 1 << 20}
		begin := time.Now()
		for range 32 {
			if err := b.wait(t.Context(), 256<<10); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begin); took < 7900*time.Millisecond || took > 8100*time.Millisecond {
			t.Errorf("8 MiB at 1 MiB a second took %s", took)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := b.wait(ctx, 10<<20); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRateExemptionIsTwiceReplicatedBytes(t *testing.T) {
	var replicated atomic.Uint64
	replicated.Store(5000) // before the transfer
	l := &rateExemption{replicatedBytes: &replicated, initialBytes: replicated.Load()}
	for i, step := range []struct{ replicated, sent, charged int }{{0, 100, 100}, {80, 100, 0}, {0, 100, 40}, {0, 100, 100}} {
		replicated.Add(uint64(step.replicated))
		if got := l.chargeableBytes(step.sent); got != step.charged {
			t.Errorf("step %d: charged %d bytes, want %d", i, got, step.charged)
		}
	}
}
