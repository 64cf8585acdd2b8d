package shard

import "testing"

func TestTurnover(t *testing.T) {
	const windowMs = 25
	var r turnover
	for _, step := range []struct {
		name  string
		total uint64
		nowMs int64
		want  int
	}{
		{"a single message", 1, 1_000_000, 0},
		{"a second one", 2, 1_000_100, 1},
		{"a burst", 302, 1_000_200, 300},
		{"more in the same window", 402, 1_000_210, 400},
		{"a slower window", 412, 1_000_600, 400},
		{"the burst is forgotten", 413, 1_001_000, 10},
		{"the clients have stopped", 413, 1_002_000, 0},
		{"the clock was set back", 418, 5000, 4},
	} {
		if got := r.update(step.total, step.nowMs, windowMs); got != step.want {
			t.Errorf("%s: %d messages are expected, want %d", step.name, got, step.want)
		}
	}
}
