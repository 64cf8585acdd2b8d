package session

import (
	"context"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

func TestFirstConfirmedKeepsSlowResponses(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const latency = 5 * verifyStagger / 2
		verify := func(ctx context.Context, g mq.GroupID) bool {
			if g == 1 { // has no leader
				return false
			}
			select {
			case <-time.After(latency):
				return true
			case <-ctx.Done():
				return false
			}
		}
		start := time.Now()
		if g, ok := firstConfirmed(t.Context(), []mq.GroupID{1, 2, 3, 4, 5, 6}, verify); g != 2 || !ok || time.Since(start) != latency {
			t.Errorf("got group %d, %v after %v; want group 2 after %v", g, ok, time.Since(start), latency)
		}
	})
}
