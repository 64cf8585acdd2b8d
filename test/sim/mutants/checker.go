package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"warren/test/sim/overlay"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

// binaryPath is the model checker with all faults, of which the environment switches on one.
const binaryPath = "bin/mutants.test"

// checker runs a schedule with a fault, or with none if the name is empty.
type checker func(fault string, s *schedule.Schedule) outcome

// outcome is the result of one run.
type outcome struct {
	violation  search.Violation // the first one, or zero
	tookEffect bool
	cpu        time.Duration
}

func (o outcome) failed() bool { return o.violation.Property != "" }

// detects reports whether the failure counts for the fault. Any other may be a bug in the broker or in the checker.
func (o outcome) detects() bool { return o.failed() && o.tookEffect }

// buildChecker compiles the model checker, with sources in place of the module's files. dir receives the markers.
func buildChecker(ctx context.Context, sources map[string]string, dir string) (checker, error) {
	binary, err := filepath.Abs(binaryPath)
	if err != nil {
		return nil, err
	}

	err = overlay.Build{Package: "./test/sim", Output: binary, Sources: sources}.Run(ctx)
	if err != nil {
		return nil, fmt.Errorf("build with the edits in %s: %w", dataDir, err)
	}
	return newChecker(binary, dir), nil
}

// newChecker returns a checker that may run different faults concurrently.
func newChecker(binary, dir string) checker {
	pool := search.NewPoolOf(binary, workers(), "-test.run=^TestWorker$", "-test.timeout=0")

	return func(fault string, s *schedule.Schedule) outcome {
		marker := filepath.Join(dir, fault+".marker")
		result := pool.Run(s.Marshal(), "MUTANT="+fault, "MUTANT_MARKER="+marker)

		o := outcome{tookEffect: os.Remove(marker) == nil, cpu: result.CPU}
		if len(result.Violations) > 0 {
			o.violation = result.Violations[0]
		}
		return o
	}
}
