// Mutants measures the model checker. It plants faults in a build of the broker, and replays for each the stored
// schedule that must detect it. Run it in the root of the module:
//
//	go run ./test/sim/mutants [NAME...]
//
// The command fails if a named fault is not killed or, without names, if more than one fault is not killed.
//
// With SCHEDULES=n, a fault that survives is tried on n generated schedules, from SEED=1 on. One that detects it, if possible in
// several orders of goroutines, is shrunk for SHRINK=20s of CPU time, and stored as testdata/NAME.schedule. CI runs these files without the faults.
//
// Each fault is a file testdata/NAME.fault: a sentence that describes it, followed by edits of the form
//
//	--- file broker/route/message.go
//	--- old
//	text that occurs exactly once in the file
//	--- new
//	its replacement
//
// The edits of all faults are compiled into one binary through an overlay, so no source file changes. An edit
// must therefore guard its change with mutant.On(NAME), or with mutant.Fires(NAME) where the change affects the
// outcome; see testdata/mutant.go.txt. Edits are applied in the order of the names. Several faults can edit
// the same place if each repeats the old text in its new text. Identical edits are applied once.
//
// A name that begins with amqp10-, change-, clock-, handover-, job-, link-, mqtt-, promise-, standby-, stream- or undo- selects that workload
// for the search. One that begins with ack-, delay-, move- or reserve- selects the interruptions, and block- or paging- the blocks.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"

	"warren/test/sim/schedule"
)

// survivorsMax is the number of faults that a full run may fail to kill.
const survivorsMax = 1

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := measure(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// measure runs the checker against the named faults, or against all faults if there are no names.
func measure(ctx context.Context, names []string) error {
	o, err := readOptions()
	if err != nil {
		return err
	}

	faults, sources, err := plantFaults(os.DirFS("."))
	if err != nil {
		return err
	}
	selected, err := selectFaults(faults, names)
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "warren-mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	run, err := buildChecker(ctx, sources, dir)
	if err != nil {
		return err
	}

	kills := countKills(ctx, selected, func(fault string) verdict { return judge(ctx, run, fault, o) })
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	fmt.Printf("%d of %d killed\n", kills, len(selected))
	return checkSurvivors(len(selected)-kills, len(names) > 0)
}

// selectFaults returns the distinct names, or all faults if there are none.
func selectFaults(faults, names []string) ([]string, error) {
	if len(names) == 0 {
		return faults, nil
	}
	for _, name := range names {
		if !slices.Contains(faults, name) {
			return nil, fmt.Errorf("unknown fault %q; the faults are in %s", name, dataDir)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// judge replays the fault's schedule. If the fault survives, it searches for another as far as the options allow.
func judge(ctx context.Context, run checker, fault string, o options) verdict {
	var v verdict
	if stored, err := schedule.Load(schedulePath(fault)); err != nil {
		v = survived("%v", err)
	} else {
		v = run.replay(ctx, fault, *stored)
	}

	if v.killed || o.schedules == 0 {
		return v
	}
	return finder{run, fault, o.shrinkBudget}.findAndStore(ctx, o.candidates(fault), schedulePath(fault))
}

// workers returns the number of faults that run at a time.
func workers() int { return runtime.GOMAXPROCS(0) }

// countKills runs one fault per CPU at a time, and prints each result when it is known.
func countKills(ctx context.Context, faults []string, judge func(fault string) verdict) (kills int) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, workers())
	for _, name := range faults {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-slots }()
			v := judge(name)
			if ctx.Err() != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			fmt.Printf("%-43s %v\n", name, v)
			if v.killed {
				kills++
			}
		})
	}
	wg.Wait()
	return kills
}

// checkSurvivors returns an error if too many faults were not killed.
func checkSurvivors(survivors int, named bool) error {
	allowed := survivorsMax
	if named {
		allowed = 0
	}
	if survivors > allowed {
		return fmt.Errorf("%d not killed, at most %d allowed", survivors, allowed)
	}
	return nil
}
