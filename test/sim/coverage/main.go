// Coverage shows what the model checker does not reach in the replicated state machines. Run it in the root of the module:
//
//	go run ./test/sim/coverage
//
// It runs SCHEDULES=30 seeds of each workload. It prints the statement coverage of fsm, the functions that never ran, the
// operations that were never applied, and the limits that never evicted. It fails for such an operation or limit unless
// exemptions.go gives a reason. Readers of old data, which are in files named legacy*.go, are left out.
//
// The profile of all runs is written to bin/coverage.out, for go tool cover -html.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

const profilePath = "bin/coverage.out"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := measure(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "coverage:", err)
		os.Exit(1)
	}
}

func measure(ctx context.Context) error {
	text := cmp.Or(os.Getenv("SCHEDULES"), "30")
	lastSeed, err := strconv.Atoi(text)
	if err != nil || lastSeed < 1 {
		return fmt.Errorf("SCHEDULES is %q, want a positive number", text)
	}

	src, err := readSource(os.DirFS("."))
	if err != nil {
		return err
	}

	p, violations, err := runWorkloads(ctx, lastSeed)
	if err != nil {
		return err
	}
	if err := os.WriteFile(profilePath, p.marshal(), 0o644); err != nil {
		return err
	}

	return errors.Join(report(os.Stdout, src, p, exemptions()), errors.Join(violations...))
}
