package placement

import "testing"

func TestImbalance(t *testing.T) {
	for _, c := range []struct {
		queueCounts               map[uint64]int
		wantLargest, wantSmallest uint64
		wantExceeded              bool
	}{
		{map[uint64]int{}, 0, 0, false},
		{map[uint64]int{1: 5}, 1, 1, false},
		{map[uint64]int{1: 0, 2: 2}, 2, 1, false},
		{map[uint64]int{1: 8, 2: 8, 3: 0}, 1, 3, true},
		{map[uint64]int{1: 20, 2: 10}, 1, 2, false},
		{map[uint64]int{1: 23, 2: 10}, 1, 2, true},
	} {
		if largest, smallest, exceeded := Imbalance(c.queueCounts); largest != c.wantLargest || smallest != c.wantSmallest || exceeded != c.wantExceeded {
			t.Errorf("Imbalance(%v) = %d, %d, %v", c.queueCounts, largest, smallest, exceeded)
		}
	}
}
