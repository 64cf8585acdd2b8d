package mq

import (
	"slices"
	"testing"
)

func TestStreamCountsLeaveOutGaps(t *testing.T) {
	offsets := []uint64{3, 4, 10, 11, 12, 20}
	gaps := &StreamGap{From: 13, To: 20, Earlier: &StreamGap{From: 5, To: 10}}
	for ; len(offsets) > 0; offsets = offsets[1:] { // as retention does
		stats := StreamStats{First: offsets[0], Next: 21, LastGap: gaps}
		for offset := range uint64(25) {
			before, _ := slices.BinarySearch(offsets, offset)
			got := stats.MessagesFrom(offset)
			if got != uint64(len(offsets)-before) {
				t.Errorf("%v has %d messages from %d", offsets, got, offset)
			}
		}
		for n := 1; n < 10; n++ {
			got := stats.OffsetOfLast(uint64(n))
			if got != offsets[max(0, len(offsets)-n)] {
				t.Errorf("the last %d of %v begin at %d", n, offsets, got)
			}
		}
	}
}
