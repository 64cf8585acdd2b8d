package sim

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/test/sim/schedule"
	"warren/test/sim/scheduler"
	"warren/test/sim/search"
)

const (
	// otherOrders is how many more orders of goroutines a failing schedule runs in, to show whether it needs a race.
	otherOrders = 5
	// violationsShown bounds the violations of one schedule in the output. Its report has all.
	violationsShown = 3
)

// failure is a schedule with the result of its failed run.
type failure struct {
	pool     *search.Pool
	schedule schedule.Schedule
	result   search.Result
	property string // which a smaller schedule must violate too
}

// shrinkAndReport shrinks a failing schedule for up to SHRINK, saves it, and returns a summary.
func shrinkAndReport(t *testing.T, pool *search.Pool, s *schedule.Schedule, result search.Result, name string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "--- %s violates %s\n", name, formatViolations(result.Violations[:min(len(result.Violations), violationsShown)]))
	f := failure{pool: pool, schedule: *s, result: result, property: result.Violations[0].Property}
	budget := envDuration(t, "SHRINK", time.Minute)
	if budget > 0 {
		failed := f.countFailingOrders()
		s.Shrink(result.Violations[0], func(steps []schedule.Step) bool { return f.reduceTo(steps, 1+otherOrders-failed) }, budget)
		fmt.Fprintf(&b, "    %d of %d other orders of goroutines fail too; shrunk from %d to %d steps\n", failed, otherOrders, len(s.Steps), len(f.schedule.Steps))
	}
	path := saveReport(t, &f.schedule, f.result, name)
	fmt.Fprintf(&b, "    the history and the nodes' logs are in %s.log\n", path)
	if scheduler.Deterministic() {
		fmt.Fprintf(&b, "    it failed in order %d; to repeat that: make replay SCHEDULE=%s.schedule\n", f.schedule.Order, path)
	} else {
		fmt.Fprintf(&b, "    this binary cannot repeat a run; to search for one that repeats: make replay ORDERS=100 SCHEDULE=%s.schedule\n", path)
	}
	b.WriteString("    copy that file to test/sim/testdata to make it a test\n")
	return b.String()
}

func (f *failure) recursIn(r search.Result) bool {
	return slices.ContainsFunc(r.Violations, func(v search.Violation) bool { return v.Property == f.property })
}

func (f *failure) countFailingOrders() (failed int) {
	s := f.schedule
	for range otherOrders {
		s.Order++
		if f.recursIn(f.pool.Run(s.Marshal())) {
			failed++
		}
	}
	return failed
}

// reduceTo keeps only the given steps, if they fail in one of so many orders. The removal of a step changes the order
// of all later goroutines, so a race may need another one.
func (f *failure) reduceTo(steps []schedule.Step, orders int) bool {
	s := f.schedule
	s.Steps = steps
	for range orders {
		result := f.pool.Run(s.Marshal())
		if f.recursIn(result) {
			f.schedule, f.result = s, result
			return true
		}
		s.Order++
	}
	return false
}

// saveReport writes a schedule and its log to the directory REPORTS, and returns their path without a suffix.
func saveReport(t *testing.T, s *schedule.Schedule, result search.Result, name string) string {
	dir := cmp.Or(os.Getenv("REPORTS"), filepath.Join(os.TempDir(), "warren-simulate"))
	path, err := filepath.Abs(filepath.Join(dir, name))
	if err != nil {
		t.Error(err)
	}
	report := formatViolations(result.Violations) + "\n\n" + string(s.Marshal()) + "\n" + result.Log
	if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path+".schedule", s.Marshal(), 0o644), os.WriteFile(path+".log", []byte(report), 0o644)); err != nil {
		t.Error(err)
	}
	return path
}

func formatViolations(violations []search.Violation) string {
	var lines []string
	for _, v := range violations {
		lines = append(lines, v.Property+": "+v.Text)
	}
	return strings.Join(lines, "\n    ")
}
