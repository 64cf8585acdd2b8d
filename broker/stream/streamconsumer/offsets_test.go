package streamconsumer

import (
	"testing"

	"warren/internal/costtest"
)

func TestRequeueInReverseIsLinear(t *testing.T) {
	costtest.Linear(t, 64_000, func(n int) func() {
		var l offsetTracker
		for offset := range uint64(n) {
			l.deliver(offset)
		}
		return func() {
			for i := n - 2; i >= 0; i -= 2 {
				l.settle(uint64(i))
				l.requeue(uint64(i), true)
			}
			for offset := uint64(0); offset < uint64(n); offset += 2 {
				if l.nextDue() != offset || !l.advanceTo(offset) || !l.deliver(offset) {
					t.Fatalf("offset %d was not redelivered in order", offset)
				}
			}
			if l.unsettled.Len() != n || l.floor() != 0 || l.nextDue() != uint64(n) {
				t.Fatalf("unsettled = %d, floor = %d, next due = %d; want all unsettled from offset 0", l.unsettled.Len(), l.floor(), l.nextDue())
			}
		}
	})
}
