package streamconsumer

import (
	"testing"

	"warren/internal/costtest"
)

func TestRequeueInReverseIsLinear(t *testing.T) {
	costtest.Linear(t, 64_000, func(n int) func() {
		var tracker offsetTracker
		for offset := range uint64(n) {
			tracker.recordDelivery(offset)
		}
		return func() {
			for i := n - 2; i >= 0; i -= 2 {
				tracker.settle(uint64(i))
				tracker.requeue(uint64(i), attempts{returned: 1})
			}
			for offset := uint64(0); offset < uint64(n); offset += 2 {
				if tracker.nextDue() != offset || !tracker.advanceTo(offset) || tracker.recordDelivery(offset).returned != 1 {
					t.Fatalf("offset %d was not redelivered in order", offset)
				}
			}
			if tracker.unsettled.Len() != n || tracker.lowestUnfinished() != 0 || tracker.nextDue() != uint64(n) {
				t.Fatalf("unsettled = %d, lowest unfinished = %d, next due = %d; want all unsettled from offset 0", tracker.unsettled.Len(), tracker.lowestUnfinished(), tracker.nextDue())
			}
		}
	})
}
