package brokertest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/internal/simtime"
)

// RunSimulated runs a test in simulated time, so that timeouts do not depend on the machine's load.
func RunSimulated(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(2 * peer.ChangeWait) }) // let abandoned calls time out
		f(t)
	})
}

// ShortContext returns a context that ends after a second.
func ShortContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

// AdvanceTime advances simulated time and waits until all goroutines are idle.
func AdvanceTime(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
