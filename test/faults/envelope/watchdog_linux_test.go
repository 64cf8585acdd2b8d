package envelope

import (
	"testing"
	"time"
)

func TestClockExcludesCPUWait(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct{ interval, used, waited, want time.Duration }{
		"idle node":                  {200 * ms, 0, 0, 200 * ms},
		"busy node":                  {200 * ms, 400 * ms, 0, 200 * ms},
		"idle node, busy machine":    {200 * ms, 0, 30 * ms, 170 * ms},
		"busy node, busy machine":    {200 * ms, 100 * ms, 300 * ms, 50 * ms},
		"the whole machine is stuck": {time.Minute, 0, 0, 400 * ms},
	} {
		if got := countedTime(c.interval, c.used, c.waited); got != c.want {
			t.Errorf("%s: countedTime = %v, want %v", name, got, c.want)
		}
	}
}
