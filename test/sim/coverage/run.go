package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"warren/test/sim/overlay"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	"warren/test/sim/seeds"
)

// binaryPath is the model checker with counters in fsm.
const binaryPath = "bin/coverage.test"

// runWorkloads runs each workload with the seeds from 1 to lastSeed. It returns the sum of their profiles, and an
// error for each schedule that has failed.
func runWorkloads(ctx context.Context, lastSeed int) (_ profile, violations []error, _ error) {
	binary, err := filepath.Abs(binaryPath)
	if err != nil {
		return nil, nil, err
	}

	build := overlay.Build{Package: "./test/sim", Output: binary, Flags: []string{"-cover", "-coverpkg=./" + measuredDir + "/..."}}
	if err := build.Run(ctx); err != nil {
		return nil, nil, err
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	total, slots := profile{}, make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, w := range seeds.Workloads() {
		for seed := 1; seed <= lastSeed && ctx.Err() == nil; seed++ {
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				text, err := runSchedule(binary, w.Generate(uint64(seed)))

				mu.Lock()
				defer mu.Unlock()
				if err := errors.Join(err, total.add(text)); err != nil {
					violations = append(violations, fmt.Errorf("make simulate WORKLOAD=%s SEEDS=%d: %w", w.Name, seed, err))
				}
			})
		}
	}
	wg.Wait()

	fmt.Printf("%d schedules, %d violations\n", lastSeed*len(seeds.Workloads()), len(violations))
	return total, violations, context.Cause(ctx)
}

// runSchedule returns the profile of one schedule.
func runSchedule(binary string, s *schedule.Schedule) (string, error) {
	dir, err := os.MkdirTemp("", "warren-coverage-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)

	path := filepath.Join(dir, "profile")
	pool := search.NewPoolOf(binary, 1, "-test.run=^TestWorker$", "-test.timeout=0", "-test.coverprofile="+path)
	result := pool.Run(s.Marshal())
	if len(result.Violations) > 0 {
		return "", fmt.Errorf("%s: %s", result.Violations[0].Property, result.Violations[0].Text)
	}

	text, err := os.ReadFile(path)
	return string(text), err
}
