package sim

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/test/sim/schedule"
)

// TestStoredSchedules runs the shrunk schedules of past failures, or the file that SCHEDULE names.
// Each runs RUNS times, first as it was saved, and then with the following seeds of the simulator.
func TestStoredSchedules(t *testing.T) {
	longtest.Require(t, "runs each schedule several times")
	runFiles(t, cmp.Or(os.Getenv("SCHEDULE"), "testdata/*.schedule"), envCount(t, "RUNS", 3))
}

// TestDetectingSchedules runs the schedules that detect the planted faults of command mutants, here without the faults.
func TestDetectingSchedules(t *testing.T) {
	longtest.Require(t, "runs a schedule for each planted fault")
	runFiles(t, "mutants/testdata/*.schedule", envCount(t, "RUNS", 1))
}

func runFiles(t *testing.T, pattern string, runs int) {
	pool := newPool(t)
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("no file matches %s", pattern)
	}

	for _, path := range paths {
		name := strings.TrimSuffix(filepath.Base(path), ".schedule")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, err := schedule.Load(path)
			if err != nil {
				t.Fatal(err)
			}

			for range runs {
				result := runOrders(pool, s, envCount(t, "ORDERS", 1))
				if len(result.Violations) > 0 {
					t.Fatal(shrinkAndReport(t, pool, s, result, name+"-again"))
				}
				s.Seed++
			}
		})
	}
}
