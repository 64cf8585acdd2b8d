package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"warren/test/sim/overlay"
	"warren/test/sim/seeds"
)

// checker builds and runs the test binary of test/sim with the faults.
type checker struct {
	dir       string // for the binary and the markers
	schedules int    // per fault, from seed 1; 0 selects CI's seeds
}

func (c checker) binary() string { return filepath.Join(c.dir, "sim.test") }

// build compiles the binary, with sources in place of the module's files.
func (c checker) build(ctx context.Context, sources map[string]string) error {
	err := overlay.Build{Package: "./test/sim", Output: c.binary(), Sources: sources}.Run(ctx)
	if err != nil {
		return fmt.Errorf("build with the edits in %s: %w", dataDir, err)
	}
	return nil
}

// seedsFor returns the seeds to try on a fault. CI's seeds begin with those that are known to detect it.
func (c checker) seedsFor(fault string) []int {
	if c.schedules > 0 {
		return seeds.UpTo(c.schedules)
	}
	known := seeds.Detecting[fault]
	others := slices.DeleteFunc(seeds.WorkloadOf(fault).CI(), func(seed int) bool { return slices.Contains(known, seed) })
	return slices.Concat(known, others)
}

// run runs schedules with a fault switched on, until the first violation.
func (c checker) run(ctx context.Context, fault string) result {
	markerFile := filepath.Join(c.dir, fault+".markers")
	if err := os.WriteFile(markerFile, nil, 0o644); err != nil {
		return result{verdict: unrelated, detail: err.Error()}
	}
	reports := filepath.Join(cmp.Or(os.Getenv("REPORTS"), filepath.Join(os.TempDir(), "warren-simulate")), fault)
	tried := c.seedsFor(fault)
	cmd := exec.CommandContext(ctx, c.binary(), "-test.run=^"+seeds.WorkloadOf(fault).Test+"$")
	cmd.Env = append(os.Environ(), "MUTANT="+fault, "MUTANT_LOG="+markerFile, "REPORTS="+reports,
		"SEEDS="+strings.Trim(fmt.Sprint(tried), "[]"), "SEED=", "SCHEDULES=", "TIME=", "FAILURES=1", "SHRINK=0s", "WORKERS=1")
	output, exitErr := cmd.CombinedOutput()
	markers, err := os.ReadFile(markerFile)
	if err != nil {
		return result{verdict: unrelated, detail: err.Error()}
	}
	r := classify(tried, exitErr, string(output), string(markers))
	if r.verdict == unrelated { // it may be a bug in the broker or in the checker
		fmt.Fprintf(os.Stderr, "unrelated failure with %s:\n%s", fault, output)
	}
	return r
}
