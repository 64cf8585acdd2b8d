package budget

import (
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestGroupIsLimitedWhileTasksEnd(t *testing.T) {
	for _, c := range []struct {
		engaged        bool
		taskTime, want time.Duration
	}{
		{false, time.Millisecond, 2 * time.Millisecond},
		{true, time.Millisecond, 16 * time.Millisecond},
		{true, time.Hour, time.Hour + 2*groupStallTime},
	} {
		simtime.Test(t, func(t *testing.T) {
			var b Backstop
			if c.engaged {
				b.Engage()
			}
			g, start := b.NewGroup(), time.Now()
			for range 16 * groupLimitMin {
				g.Go(func() { time.Sleep(c.taskTime) })
			}
			g.Wait()
			if time.Since(start) != c.want {
				t.Errorf("%+v took %v", c, time.Since(start))
			}
		})
	}
}
