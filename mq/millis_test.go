package mq

import (
	"math"
	"testing"
	"time"
)

func TestAddMsSaturates(t *testing.T) {
	last := time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() - 1
	for _, c := range [][3]int64{
		{1000, 1 << 32, 1000 + 1<<32}, {-5, 2, -3}, {last - 2, 1, last - 1}, {last, 1, last},
		{1000, math.MaxInt64, last}, {math.MaxInt64, 1, last}, {math.MaxInt64, math.MaxInt64, last},
	} {
		if got := AddMs(c[0], c[1]); got != c[2] {
			t.Errorf("AddMs(%d, %d) = %d, want %d", c[0], c[1], got, c[2])
		}
	}
}

func TestDurationSaturates(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	if got := Duration(century.Milliseconds()); got != century {
		t.Errorf("Duration of a century = %v, want %v", got, century)
	}
	if got := Duration(math.MaxInt64); got+got < 2*century {
		t.Errorf("Duration(MaxInt64) = %v, want more than a century, and no overflow when doubled", got)
	}
	if got := Duration(math.MinInt64); got > -century {
		t.Errorf("Duration(MinInt64) = %v, want less than %v", got, -century)
	}
}
