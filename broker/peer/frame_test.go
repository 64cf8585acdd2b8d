package peer

import "testing"

func TestTimeoutUnitsRoundUp(t *testing.T) {
	for ms, want := range map[uint64]uint32{0: 0, 1: 1, 100: 1, 101: 2, 1800_000: 18000, 1 << 63: 1<<32 - 2} {
		if got := timeoutUnits(ms); got != want {
			t.Errorf("timeoutUnits(%d) = %d, want %d", ms, got, want)
		}
	}
}
