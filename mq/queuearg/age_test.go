package queuearg

import (
	"math"
	"testing"
)

func TestParseAge(t *testing.T) {
	for text, want := range map[string]int64{
		"1s": 1000, "2m": 120_000, "01h": 3_600_000, "7D": 604_800_000, "1M": 2_592_000_000, "1Y": 31_536_000_000, "99999999999999999999Y": math.MaxInt64,
		"": 0, "0s": 0, "-1s": 0, "+1h": 0, "1": 0, "D": 0, "1d": 0, "1.5h": 0, "1h30m": 0, " 1h": 0,
	} {
		if ms, ok := ParseAge(text); ms != want || ok != (want > 0) {
			t.Errorf("%q: got %d, %v; want %d", text, ms, ok, want)
		}
	}
}
