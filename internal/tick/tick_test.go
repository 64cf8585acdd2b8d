package tick_test

import (
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/internal/tick"
)

func TestWaitsEndAtTheNextMultiple(t *testing.T) {
	for _, offset := range []time.Duration{0, 1, 300 * time.Millisecond, time.Second - 1} {
		simtime.Test(t, func(t *testing.T) {
			start := time.Now()
			time.Sleep(offset)
			tick.Wait(t.Context(), time.Second)
			if time.Since(start) != time.Second {
				t.Errorf("a wait that began at %s ended at %s", offset, time.Since(start))
			}
		})
	}
}

func TestRoundDown(t *testing.T) {
	const ms = time.Millisecond
	simtime.Test(t, func(t *testing.T) {
		time.Sleep(100 * ms)
		for wait, want := range map[time.Duration]time.Duration{200 * ms: 200 * ms, 250 * ms: 150 * ms, 400 * ms: 400 * ms, 1000 * ms: 900 * ms} {
			if tick.RoundDown(wait) != want {
				t.Errorf("RoundDown(%s) = %s, want %s", wait, tick.RoundDown(wait), want)
			}
		}
	})
}

func TestTurnsShiftTheTicks(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		time.Sleep(tick.Until(6 * time.Second))
		for part, want := range map[float64]time.Duration{0: 6 * time.Second, 1.0 / 4: 1500 * time.Millisecond, 0.5: 3 * time.Second} {
			if got := tick.UntilTurn(6*time.Second, part); got != want {
				t.Errorf("UntilTurn with the part %v = %v, want %v", part, got, want)
			}
		}
	})
}
