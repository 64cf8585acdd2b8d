package main

import (
	"cmp"
	"fmt"
	"iter"
	"os"
	"strconv"
	"time"

	"warren/test/sim/schedule"
	"warren/test/sim/seeds"
)

// options control the search for a fault that survives.
type options struct {
	firstSeed    uint64
	schedules    uint64 // 0 for no search
	shrinkBudget time.Duration
}

func readOptions() (o options, err error) {
	if o.firstSeed, err = strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64); err != nil {
		return o, fmt.Errorf("SEED: %w", err)
	}
	if o.schedules, err = strconv.ParseUint(cmp.Or(os.Getenv("SCHEDULES"), "0"), 10, 64); err != nil {
		return o, fmt.Errorf("SCHEDULES: %w", err)
	}
	if o.shrinkBudget, err = time.ParseDuration(cmp.Or(os.Getenv("SHRINK"), "20s")); err != nil {
		return o, fmt.Errorf("SHRINK: %w", err)
	}
	return o, nil
}

// candidates generates the schedules on which a fault is tried.
func (o options) candidates(fault string) iter.Seq[*schedule.Schedule] {
	return func(yield func(*schedule.Schedule) bool) {
		for i := range o.schedules {
			if !yield(seeds.WorkloadOf(fault).Generate(o.firstSeed + i)) {
				return
			}
		}
	}
}
