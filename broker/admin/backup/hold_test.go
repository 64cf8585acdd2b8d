package backup

import (
	"testing"
	"time"
)

func TestHoldTimeoutGrowsOnlyWhenReached(t *testing.T) {
	for _, c := range []struct{ timeout, took, want time.Duration }{
		{holdTimeoutMin, time.Millisecond, holdTimeoutMin},
		{holdTimeoutMin, holdTimeoutMin, 2 * holdTimeoutMin},
		{holdTimeoutMax, holdTimeoutMax, holdTimeoutMax},
	} {
		if got := nextHoldTimeout(c.timeout, c.took); got != c.want {
			t.Errorf("after %v of %v: got %v, want %v", c.took, c.timeout, got, c.want)
		}
	}
}
