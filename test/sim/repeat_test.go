package sim

import (
	"fmt"
	"testing"

	"warren/internal/longtest"
	"warren/test/sim/scheduler"
	"warren/test/sim/seeds"
)

// TestSeedsRepeat runs SCHEDULES seeds of each workload twice, with collections at different points.
func TestSeedsRepeat(t *testing.T) {
	longtest.Require(t, "runs each workload twice")
	if !scheduler.Deterministic() {
		t.Skip("this binary has Go's own runtime")
	}
	pool, firstSeed := newPool(t), envNumber(t, "SEED", 1)
	for _, w := range seeds.Workloads() {
		for i := range envCount(t, "SCHEDULES", 1) {
			seed := firstSeed + i
			t.Run(fmt.Sprint(w.Name, "-", seed), func(t *testing.T) {
				t.Parallel()
				first := pool.Run(w.Generate(uint64(seed)).Marshal())
				second := pool.Run(w.Generate(uint64(seed)).Marshal(), "GOGC=250")
				if len(first.Violations)+len(second.Violations) > 0 {
					t.Errorf("violations: %s", formatViolations(append(first.Violations, second.Violations...)))
				}
				t.Logf("%s-%d has the hash %016x", w.Name, seed, first.Hash)
				if first.Hash == 0 || first.Hash != second.Hash {
					t.Errorf("two runs have the hashes %016x and %016x; see \"When a seed does not repeat\" in the manual", first.Hash, second.Hash)
				}
			})
		}
	}
}
