package sim

import (
	"fmt"
	"testing"

	"warren/test/sim/seeds"
	"warren/test/sim/situation"
)

// reportSituations prints what a search has reached. With COVER, it also chooses up to that many seeds for CI.
// It must then run in the root of the module, as under make.
func reportSituations(t *testing.T, w seeds.Workload, coverage *situation.Coverage) {
	fmt.Print(coverage.Report())
	limit := envNumber(t, "COVER", 0)
	if limit == 0 {
		return
	}
	required := w.Required()
	chosen := coverage.Cover(required, limit)
	reachedBy := func(list []int) int { return len(coverage.Possible()) - len(coverage.Missed(list)) }
	fmt.Printf("CI's %d required seeds reach %d of them, and %d with the seeds %v\n", len(required), reachedBy(required), reachedBy(append(required, chosen...)), chosen)
	if err := w.WriteCovering("test/sim/seeds/covering.json", chosen); err != nil {
		t.Error(err)
	}
}
