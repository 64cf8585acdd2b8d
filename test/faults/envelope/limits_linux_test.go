package envelope

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"warren/test/harness"
)

// TestLimits is run by ./test.sh limits.
func TestLimits(t *testing.T) {
	binary := harness.Binary(t)
	for name, d := range drives {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s-%d", name, nodes), func(t *testing.T) {
				t.Parallel()
				if d.smallDisk {
					requireMounts(t)
				}
				l := defaultLoad()
				l.Nodes, l.drive = nodes, name
				dir := filepath.Join(reportsDir(), t.Name())
				result := Run(t, binary, l, dir)
				t.Logf("%d MiB, %.0f s of CPU", result.PeakMemory>>20, result.CPU.Seconds())
				if result.Violation != nil {
					t.Errorf("%s: %s; see %s", result.Violation.Kind, result.Violation.Detail, dir)
				}
			})
		}
	}
}

func requireMounts(t *testing.T) {
	dir := t.TempDir()
	err := mountTmpfs(dir, 1)
	if err != nil {
		t.Skipf("a small disk needs root: %v", err)
	}
	err = syscall.Unmount(dir, syscall.MNT_DETACH)
	if err != nil {
		t.Fatal(err)
	}
}
