package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

func TestTimerWheelAccuracy(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var w timerWheel
		var entries []*wheelEntry
		callCounts := make([]int, 100)
		for i := range callCounts {
			interval := time.Duration(i+1) * 170 * time.Millisecond
			next := time.Now().Add(interval)
			entries = append(entries, w.Add(next, func(now time.Time) time.Time {
				if delay := now.Sub(next); delay < 0 || delay >= slotDuration {
					t.Errorf("callback ran %v late, want less than one slot", delay)
				}
				callCounts[i]++
				next = next.Add(interval)
				return next
			}))
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		for i, n := range callCounts {
			if want := int(time.Minute / (time.Duration(i+1) * 170 * time.Millisecond)); n < want-1 || n > want+1 {
				t.Errorf("callback %d was called %d times, want %d", i, n, want)
			}
			w.Remove(entries[i])
		}
		callsBefore := callCounts[0]
		time.Sleep(time.Minute)
		synctest.Wait()
		if callCounts[0] != callsBefore || len(w.slots) != 0 {
			t.Errorf("%d calls and %d slots after Remove, want none", callCounts[0]-callsBefore, len(w.slots))
		}
	})
}
