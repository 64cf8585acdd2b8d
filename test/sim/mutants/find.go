package main

import (
	"context"
	"fmt"
	"iter"
	"os"
	"time"

	"warren/test/sim/schedule"
)

const (
	// confirmingOrders is in how many successive orders of goroutines a reliable schedule has detected its fault.
	confirmingOrders = 2
	// detectorsCompared ends a search in which each schedule detects the fault only in some orders.
	detectorsCompared = 3
	// shrinkTimeMax is only a safeguard. A budget of CPU time gives the same result on a busy machine.
	shrinkTimeMax = time.Hour
)

// finder searches for a small schedule that detects one fault in several orders of goroutines.
type finder struct {
	run          checker
	fault        string
	shrinkBudget time.Duration // of CPU time
}

// detector is a schedule that detects the fault in its own order.
type detector struct {
	schedule   schedule.Schedule
	outcome    outcome
	isReliable bool
}

// findAndStore shrinks a candidate that detects the fault, and writes it to path.
func (f finder) findAndStore(ctx context.Context, candidates iter.Seq[*schedule.Schedule], path string) verdict {
	found, err := f.search(ctx, candidates)
	if err != nil {
		return survived("%v", err)
	}

	d := f.shrink(ctx, found)
	v := f.run.judgeFailure(&d.schedule, d.outcome, 1)
	if !v.killed {
		return survived("seed %d with %d steps: %s", d.schedule.Seed, len(d.schedule.Steps), v.detail)
	}

	comment := fmt.Sprintf("# With the planted fault, this violates the property %s.\n", d.outcome.violation.Property)
	if err := os.WriteFile(path, append([]byte(comment), d.schedule.Marshal()...), 0o644); err != nil {
		return survived("%v", err)
	}

	v.detail = fmt.Sprintf("by %d of the %d steps of seed %d, now stored; %s",
		len(d.schedule.Steps), len(found.schedule.Steps), d.schedule.Seed, summarize(d.outcome.violation))
	if !d.isReliable {
		v.detail = "in some orders " + v.detail
	}
	return v
}

// search returns the first reliable detector among the candidates, or else one that needs the right order.
func (f finder) search(ctx context.Context, candidates iter.Seq[*schedule.Schedule]) (found detector, err error) {
	tried, effects, detectors := 0, 0, 0
	for s := range candidates {
		o := f.run(f.fault, s)
		tried++
		if o.tookEffect {
			effects++
		}

		if o.detects() {
			detectors++
			found = detector{schedule: *s, outcome: o}
			_, _, found.isReliable = f.repeat(found, s.Steps, confirmingOrders-1)
		} else if o.failed() && ctx.Err() == nil {
			return found, fmt.Errorf("seed %d fails without the fault: %s", s.Seed, summarize(o.violation))
		}

		if found.isReliable || detectors == detectorsCompared || ctx.Err() != nil {
			break
		}
	}

	if detectors == 0 {
		return found, fmt.Errorf("%d new schedules, and took effect in %d", tried, effects)
	}
	return found, nil
}

// repeat runs a detector with other steps in its next orders, and reports whether each run violates the same property.
// With another property, the schedule would no longer test the same rule of the model.
func (f finder) repeat(d detector, steps []schedule.Step, orders int) (_ detector, cpu time.Duration, ok bool) {
	property := d.outcome.violation.Property
	d.schedule.Steps = steps

	for range orders {
		d.schedule.Order++
		d.outcome = f.run(f.fault, &d.schedule)
		cpu += d.outcome.cpu
		if !d.outcome.detects() || d.outcome.violation.Property != property {
			return d, cpu, false
		}
	}
	return d, cpu, true
}

// shrink removes steps until the budget is spent.
func (f finder) shrink(ctx context.Context, original detector) detector {
	// A reliable schedule must stay so. Of the others, a second run would reject most good candidates.
	orders := 1
	if original.isReliable {
		orders = confirmingOrders
	}

	smallest, remaining := original, f.shrinkBudget
	original.schedule.Shrink(original.outcome.violation, func(steps []schedule.Step) bool {
		if remaining <= 0 || ctx.Err() != nil {
			return false
		}

		d, cpu, ok := f.repeat(smallest, steps, orders)
		remaining -= cpu
		if ok {
			smallest = d
		}
		return ok
	}, shrinkTimeMax)
	return smallest
}
