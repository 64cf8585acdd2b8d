package elapsed_test

import (
	"testing"
	"time"

	"warren/internal/elapsed"
	"warren/internal/simtime"
	"warren/internal/tick"
)

// startTimer returns a Timer of a minute, and a function that waits for it and returns the monotonic time since its start.
func startTimer() (_ *elapsed.Timer, await func() time.Duration) {
	began, expired := time.Now(), make(chan time.Duration, 1)
	timer := elapsed.AfterFunc(elapsed.Now().Add(time.Minute), func() { expired <- time.Since(began) })
	return timer, func() time.Duration { return <-expired }
}

func TestTimerExpiresAtExtendedEndDespiteStep(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const total = time.Hour + time.Millisecond
		timer, await := startTimer()
		elapsed.SimulateStep(2 * time.Hour)
		if !timer.Extend(elapsed.Now().Add(total)) {
			t.Error("Extend = false before the end")
		}
		if got := await(); got != total {
			t.Errorf("expired after %v, want %v", got, total)
		}
	})
}

func TestTimerExpiresSoonAfterSuspension(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		timer, await := startTimer()
		elapsed.SimulateSuspension(time.Minute)
		if timer.Extend(elapsed.Now().Add(time.Hour)) {
			t.Error("Extend = true after the end")
		}
		if got := await(); got > tick.Base {
			t.Errorf("expired after %v, want at most %v", got, tick.Base)
		}
	})
}

func TestStoppedTimerDoesNotExpire(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		elapsed.AfterFunc(elapsed.Now().Add(time.Second), func() { t.Error("the Timer has expired") }).Stop()
		time.Sleep(time.Minute)
	})
}

func TestFollowsSimulatedTime(t *testing.T) {
	elapsed.Now()
	simtime.Test(t, func(t *testing.T) {
		before := elapsed.Now()
		time.Sleep(time.Hour)
		if elapsed.Since(before) != time.Hour || elapsed.MaxSince(before) != time.Hour {
			t.Errorf("Since = %v and MaxSince = %v, want 1h", elapsed.Since(before), elapsed.MaxSince(before))
		}
	})
}
