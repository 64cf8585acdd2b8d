package envelope

import (
	"path/filepath"
	"testing"

	"warren/test/harness"
)

// TestKeeping is run by ./test.sh keeping.
func TestKeeping(t *testing.T) {
	binary := harness.Binary(t)
	for name, line := range keepingLoads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, _ := Parse(line) // see TestKeepingLoadsAreFeasible
			if l.Disk > 0 {
				requireMounts(t)
			}

			dir := filepath.Join(reportsDir(), t.Name())
			result := Run(t, binary, l, dir)
			t.Logf("%d MiB, %.0f s of CPU", result.PeakMemory>>20, result.CPU.Seconds())
			if v := result.Violation; v != nil {
				t.Errorf("%s: %s; see %s, and repeat it with: make envelope LOAD='%s'", v.Kind, v.Detail, dir, l)
			}
		})
	}
}
