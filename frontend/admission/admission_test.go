package admission

import (
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestFullLineDelaysOnlyItsProtocol(t *testing.T) {
	testFullLine(t, SlotsMax, func() bool { return false })
	testFullLine(t, scarceSlotsMax, func() bool { return true })
}

func testFullLine(t *testing.T, slots int, isScarce func() bool) {
	simtime.Test(t, func(t *testing.T) {
		var lines Lines
		var leave func()
		for range slots {
			leave = lines.Enter(t.Context(), "mqtt", isScarce)
		}
		if lines.Waits() != 0 {
			t.Error("a client waited although a slot was free")
		}
		if lines.Enter(t.Context(), "mqtt", isScarce) != nil {
			t.Error("a full line admitted a client")
		}
		if lines.Enter(t.Context(), "amqp", isScarce) == nil {
			t.Error("a client of another protocol was refused")
		}
		time.AfterFunc(WaitMax/2, leave)
		if lines.Enter(t.Context(), "mqtt", isScarce) == nil {
			t.Error("a waiting client did not get the free slot")
		}
		if got := lines.Waits(); got != 2 {
			t.Errorf("%d waits were counted, want 2", got)
		}
	})
}
