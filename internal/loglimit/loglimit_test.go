package loglimit

import (
	"strconv"
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestOneLinePassesInEachInterval(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var l Limiter
		if !l.Due("a", time.Minute) || l.Due("a", time.Minute) || l.Due("a", time.Minute) || !l.Due("b", time.Minute) {
			t.Error("want the first line of each subject alone")
		}

		time.Sleep(time.Minute)
		if suppressed, isDue := l.Count("a", time.Minute); !isDue || suppressed != 2 {
			t.Errorf("after the interval: due %v, with %d suppressed", isDue, suppressed)
		}
	})
}

func TestSubjectsAreBounded(t *testing.T) {
	var l Limiter
	for i := range 10 * subjectsMax {
		l.Due(strconv.Itoa(i), time.Minute)
	}
	if n := l.subjects.Len(); n > subjectsMax {
		t.Errorf("%d subjects are remembered", n)
	}
}
