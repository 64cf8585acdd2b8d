package peer

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

func TestCaptureIsReleasedOnceItIsNoLongerRenewed(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		released := make(chan string, 4)
		captures := NewCaptures(time.Minute, func(name string) { released <- name })
		idle, renewed := captures.Add("idle"), captures.Add("renewed")

		time.Sleep(40 * time.Second)
		captures.Renew(renewed)
		time.Sleep(40 * time.Second)
		synctest.Wait()

		_, hasIdle := captures.Renew(idle)
		_, hasRenewed := captures.Renew(renewed)
		if hasIdle || !hasRenewed {
			t.Errorf("the idle capture exists: %v, and the renewed one: %v", hasIdle, hasRenewed)
		}

		captures.Release(idle)
		captures.Close()
		close(released)
		if got := []string{<-released, <-released, <-released}; !slices.Equal(got, []string{"idle", "renewed", ""}) {
			t.Errorf("released %q, want each once", got)
		}
	})
}
