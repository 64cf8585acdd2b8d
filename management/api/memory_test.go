package api

import "testing"

func TestMemoryOwnersSumToTotal(t *testing.T) {
	for _, tt := range []struct {
		name                       string
		bodies, live, cycles       uint64
		logCache, other, collector uint64
	}{
		{"typical", 30, 60, 1, 10, 20, 45},
		{"before the first collection", 30, 0, 0, 10, 60, 5},
		{"bodies added since the last collection", 80, 60, 1, 10, 0, 15},
		{"bodies shared with log entries", 96, 100, 1, 4, 0, 5},
	} {
		f := NodeInfo{
			Stats: Stats{BodyMemory: tt.bodies}, Held: Held{LogCache: 10, Program: 7},
			Runtime: Runtime{Objects: 100, Live: tt.live, Cycles: tt.cycles, Unused: 5, Stacks: 3, Allocated: 110},
		}
		got, sum := map[string]uint64{}, uint64(0)
		for _, o := range f.MemoryOwners() {
			got[o.Name], sum = o.Bytes, sum+o.Bytes
		}
		if sum != 117 || got["bodies"] != tt.bodies || got["log_cache"] != tt.logCache || got["other"] != tt.other || got["collector"] != tt.collector {
			t.Errorf("%s: total = %d, owners = %v; want 117 and %+v", tt.name, sum, got, tt)
		}
	}
}
