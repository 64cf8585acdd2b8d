package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// checker builds and runs the test binary of test/sim with the faults.
type checker struct {
	dir       string // for the overlay, the binary and the markers
	schedules int    // per fault; 0 means as many as CI runs
}

func (c checker) binary() string { return filepath.Join(c.dir, "sim.test") }

// build compiles the binary, with sources in place of the module's files.
func (c checker) build(ctx context.Context, sources map[string]string) error {
	replace := map[string]string{}
	for path, source := range sources {
		replace[path] = filepath.Join(c.dir, strings.ReplaceAll(path, "/", "-"))
		if err := os.WriteFile(replace[path], []byte(source), 0o644); err != nil {
			return err
		}
	}
	overlay := filepath.Join(c.dir, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err := cmp.Or(err, os.WriteFile(overlay, text, 0o644)); err != nil {
		return err
	}
	output, err := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", c.binary(), "./test/sim").CombinedOutput()
	if err != nil {
		return fmt.Errorf("build with the edits in %s: %w\n%s", dataDir, err, output)
	}
	return nil
}

// workloadOf returns the test for a fault, and the last seed that test/sections.sh runs it with.
func workloadOf(fault string) (test string, lastSeed int) {
	switch prefix, _, _ := strings.Cut(fault, "-"); prefix {
	case "amqp10":
		return "TestAMQP10Schedules", 60
	case "link":
		return "TestLinkSchedules", 56
	case "mqtt":
		return "TestMQTTSchedules", 50
	case "stream":
		return "TestStreamSchedules", 24
	}
	return "TestSchedules", 310
}

// run runs the schedules from seed 1 with a fault switched on, until the first violation.
func (c checker) run(ctx context.Context, fault string) result {
	markerFile := filepath.Join(c.dir, fault+".markers")
	if err := os.WriteFile(markerFile, nil, 0o644); err != nil {
		return result{verdict: unrelated, detail: err.Error()}
	}
	reports := filepath.Join(cmp.Or(os.Getenv("REPORTS"), filepath.Join(os.TempDir(), "warren-simulate")), fault)
	test, lastSeed := workloadOf(fault)
	cmd := exec.CommandContext(ctx, c.binary(), "-test.run=^"+test+"$")
	cmd.Env = append(os.Environ(), "MUTANT="+fault, "MUTANT_LOG="+markerFile, "REPORTS="+reports,
		"SEED=1", "SCHEDULES="+strconv.Itoa(cmp.Or(c.schedules, lastSeed)), "TIME=", "FAILURES=1", "SHRINK=0s", "WORKERS=1")
	output, exitErr := cmd.CombinedOutput()
	markers, err := os.ReadFile(markerFile)
	if err != nil {
		return result{verdict: unrelated, detail: err.Error()}
	}
	r := classify(exitErr, string(output), string(markers))
	if r.verdict == unrelated { // it may be a bug in the broker or in the checker
		fmt.Fprintf(os.Stderr, "unrelated failure with %s:\n%s", fault, output)
	}
	return r
}
