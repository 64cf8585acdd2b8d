package shard

import "testing"

func TestDeliveryRate(t *testing.T) {
	var r deliveryRate
	for _, step := range []struct {
		name        string
		total, want uint64
		nowMs       int64
	}{
		{"first call", 0, 0, 1_000_000},
		{"within the period", 3000, 0, 1_000_020},
		{"after the period", 6000, 6000, 1_000_050},
		{"within the next period", 6001, 6000, 1_000_060},
		{"after a slow second", 6100, 5, 1_001_050},
		{"after the clock was set back", 9000, 0, 5000},
		{"one period later", 9500, 500, 5050},
	} {
		if got := r.update(step.total, step.nowMs); got != step.want {
			t.Errorf("%s: the rate is %d, want %d", step.name, got, step.want)
		}
	}
}
