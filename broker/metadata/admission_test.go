package metadata

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/internal/progress"
	"warren/internal/simtime"
)

// runCrowd starts many changes at once, each with the timeout of a client's request. It returns how many failed.
func runCrowd(t *testing.T, clients int, change func(ctx context.Context) error) int {
	a := newAdmission()
	var failed atomic.Int32
	var crowd sync.WaitGroup
	for range clients {
		crowd.Go(func() {
			ctx, cancel := progress.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			if a.run(ctx, func() error { return change(ctx) }) != nil {
				failed.Add(1)
			}
		})
	}
	crowd.Wait()
	return int(failed.Load())
}

func TestCrowdIsServedBeyondItsTimeout(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		start := time.Now()
		failed := runCrowd(t, 10*changesMax, func(ctx context.Context) error {
			time.Sleep(4 * time.Second)
			return ctx.Err()
		})
		if took := time.Since(start); failed > 0 || took != 40*time.Second {
			t.Errorf("%d changes failed in %v, want none in ten rounds of 4s", failed, took)
		}
	})
}

func TestCrowdTimesOutWithoutLeader(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		start := time.Now()
		failed := runCrowd(t, 3*changesMax, func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		if took := time.Since(start); failed != 3*changesMax || took != 15*time.Second {
			t.Errorf("%d changes failed in %v, want all in 15s", failed, took)
		}
	})
}
