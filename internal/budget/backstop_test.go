package budget

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

func TestEngagedBackstopSlowsNewConnections(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var b Backstop
		b.Engage()
		var entered atomic.Int32
		for range 5 * entriesMax {
			go func() {
				b.AwaitEntry(t.Context())
				entered.Add(1)
			}()
		}
		expect := func(want int32) {
			t.Helper()
			synctest.Wait()
			if got := entered.Load(); got != want {
				t.Errorf("%d connections have entered, want %d", got, want)
			}
		}
		expect(entriesMax)
		time.Sleep(entryInterval)
		expect(2 * entriesMax)
		b.Release()
		expect(5 * entriesMax)
	})
}
