package frontend

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimerWheelAccuracy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w timerWheel
		var entries []*wheelEntry
		called := make([]int, 100)
		for i := range called {
			every := time.Duration(i+1) * 170 * time.Millisecond
			next := time.Now().Add(every)
			entries = append(entries, w.Add(next, func(now time.Time) time.Time {
				if late := now.Sub(next); late < 0 || late >= slotTime {
					t.Errorf("callback ran %v late, want less than one slot", late)
				}
				called[i]++
				next = next.Add(every)
				return next
			}))
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		for i, n := range called {
			if want := int(time.Minute / (time.Duration(i+1) * 170 * time.Millisecond)); n < want-1 || n > want+1 {
				t.Errorf("callback %d was called %d times, want %d", i, n, want)
			}
			w.Remove(entries[i])
		}
		before := called[0]
		time.Sleep(time.Minute)
		synctest.Wait()
		if called[0] != before || len(w.slots) != 0 {
			t.Errorf("%d calls and %d slots after Remove, want none", called[0]-before, len(w.slots))
		}
	})
}
