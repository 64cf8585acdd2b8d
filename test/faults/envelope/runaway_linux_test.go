package envelope

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"warren/test/harness"
)

// TestRunaways is run by ./test.sh runaways.
func TestRunaways(t *testing.T) {
	binary := harness.Binary(t)
	for name, line := range runaways {
		for _, nodes := range []int{1, 3} {
			if nodes == 1 && strings.Contains(line, besideAbsence) {
				continue
			}
			t.Run(fmt.Sprintf("%s-%d", name, nodes), func(t *testing.T) {
				t.Parallel()
				l, _ := Parse(line) // see TestRunawaysAreFeasibleAndExceedTheirSpace
				l.Nodes = nodes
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
}
