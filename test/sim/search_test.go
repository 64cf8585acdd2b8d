package sim

import (
	"cmp"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/internal/longtest"
	linkops "warren/test/sim/link/ops"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	"warren/test/sim/seeds"
	"warren/test/sim/situation"
)

const (
	// replays is how often a failing schedule is rerun, to measure how reliably it fails.
	replays = 5
	// violationsShown bounds the violations of one schedule in the output. Its report has all.
	violationsShown = 3
	// A search that has erased erasuresMin messages must have noticed noticedPercentMin of them.
	erasuresMin, noticedPercentMin = 1000, 95
)

type searchStats struct {
	sync.Mutex
	replayedPrograms, replayedShares               float64
	schedules, messages, failures, erased, noticed int
}

func TestSchedules(t *testing.T) { searchSeeds(t, seeds.Queue, schedule.Default) }

func TestAMQP10Schedules(t *testing.T) { searchSeeds(t, seeds.AMQP10, schedule.WithAMQP10) }

func TestPromiseSchedules(t *testing.T) { searchSeeds(t, seeds.Promises, schedule.Promises) }

func TestMQTTSchedules(t *testing.T) { searchSeeds(t, seeds.MQTT, schedule.WithMQTT) }

func TestStandbySchedules(t *testing.T) { searchSeeds(t, seeds.Standby, schedule.WithStandby) }

func TestLinkSchedules(t *testing.T) {
	var mu sync.Mutex
	kinds := map[linkops.Kind]int{}
	searchSeeds(t, seeds.Link, func(seed uint64) *schedule.Schedule {
		s := schedule.Generate(seed, schedule.Link)
		mu.Lock()
		defer mu.Unlock()
		for _, p := range programsOf(s) {
			kinds[s.Links[p.Index].Kind]++
		}
		return s
	})
	fmt.Println("links:", strings.Trim(strings.TrimPrefix(fmt.Sprint(kinds), "map"), "[]"))
}

func TestStreamSchedules(t *testing.T) {
	searchSeeds(t, seeds.Stream, func(seed uint64) *schedule.Schedule { return schedule.Generate(seed, schedule.Stream) })
}

// searchSeeds runs the schedules of the selected seeds, until FAILURES of them have failed.
func searchSeeds(t *testing.T, w seeds.Workload, generate func(seed uint64) *schedule.Schedule) {
	pool := newPool(t)
	failuresMax := envNumber(t, "FAILURES", 1)
	next, stop := iter.Pull(selectSeeds(t, w))
	defer stop()
	var total searchStats
	coverage := situation.NewCoverage()
	nextSeed := func() (seed int, ok bool) {
		total.Lock()
		defer total.Unlock()
		if total.failures >= failuresMax {
			return 0, false
		}
		return next()
	}
	var wg sync.WaitGroup
	for range workerCount(t) {
		wg.Go(func() {
			for seed, ok := nextSeed(); ok; seed, ok = nextSeed() {
				s := generate(uint64(seed))
				result := pool.Run(s.Marshal())
				total.add(result)
				coverage.Add(s, result.Situations)
				if len(result.Violations) > 0 {
					t.Fail()
					name := fmt.Sprint(strings.Replace(w.Target, "simulate", "seed", 1), "-", seed)
					fmt.Print(shrinkAndReport(t, pool, s, result, name, fmt.Sprintf("make %s SEED=%d SCHEDULES=1", w.Target, seed)))
				}
			}
		})
	}
	wg.Wait()
	reportSituations(t, w, coverage)
	if total.erased > 0 {
		fmt.Printf("the model noticed an erased message in %d of %d programs without lossy features\n", total.noticed, total.erased)
	}
	if total.erased >= erasuresMin && 100*total.noticed < noticedPercentMin*total.erased {
		t.Errorf("the model must notice %d %% of the erased messages", noticedPercentMin)
	}
	if total.replayedPrograms > 0 {
		fmt.Printf("the reference broker followed %.0f %% of the steps in lockstep\n", 100*total.replayedShares/total.replayedPrograms)
	}
	if total.replayedPrograms >= 100 && total.replayedShares < total.replayedPrograms/2 {
		t.Error("the reference broker must follow half of the steps")
	}
	fmt.Printf("%d schedules, %d messages, %d violations\n", total.schedules, total.messages, total.failures)
}

func (t *searchStats) add(r search.Result) {
	t.Lock()
	defer t.Unlock()
	t.schedules, t.messages, t.failures = t.schedules+1, t.messages+r.Messages, t.failures+min(1, len(r.Violations))
	t.erased, t.noticed = t.erased+r.Erased, t.noticed+r.Noticed
	for _, share := range r.Replayed {
		t.replayedPrograms, t.replayedShares = t.replayedPrograms+1, t.replayedShares+share
	}
}

// TestStoredSchedules runs the shrunk schedules of past failures, or the file that SCHEDULE names.
// Each runs RUNS times, with different timings of the network and the disks.
func TestStoredSchedules(t *testing.T) {
	longtest.Require(t, "runs each schedule several times")
	pool := newPool(t)
	paths, err := filepath.Glob(cmp.Or(os.Getenv("SCHEDULE"), "testdata/*.schedule"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no schedules found: %v", err)
	}
	for _, path := range paths {
		name := strings.TrimSuffix(filepath.Base(path), ".schedule")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			s, err := schedule.Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			for range envNumber(t, "RUNS", 3) {
				if result := pool.Run(s.Marshal()); len(result.Violations) > 0 {
					absolute, _ := filepath.Abs(path)
					t.Fatal(shrinkAndReport(t, pool, s, result, name+"-again", "make replay SCHEDULE="+absolute))
				}
				s.Seed++
			}
		})
	}
}

// shrinkAndReport replays and shrinks a failing schedule for up to SHRINK, saves it, and returns a summary.
func shrinkAndReport(t *testing.T, pool *search.Pool, s *schedule.Schedule, result search.Result, name, command string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "--- %s violates %s\n", name, formatViolations(result.Violations[:min(len(result.Violations), violationsShown)]))
	fmt.Fprintf(&b, "    replay: %s\n", command)
	if budget := envDuration(t, "SHRINK", time.Minute); budget > 0 {
		property, failedReplays := result.Violations[0].Property, 0
		fails := func(text []byte) bool {
			r := pool.Run(text)
			sameProperty := slices.ContainsFunc(r.Violations, func(v search.Violation) bool { return v.Property == property })
			if sameProperty {
				result = r
			}
			return sameProperty
		}
		for range replays {
			if fails(s.Marshal()) {
				failedReplays++
			}
		}
		originalSteps := len(s.Steps)
		shrink(s, func(text []byte) bool { return fails(text) || failedReplays < replays && fails(text) }, budget)
		fmt.Fprintf(&b, "    %d of %d replays failed again; shrunk from %d to %d steps\n", failedReplays, replays, originalSteps, len(s.Steps))
	}
	path := saveReport(t, s, result, name)
	fmt.Fprintf(&b, "    the history and the nodes' logs are in %s.log\n", path)
	fmt.Fprintf(&b, "    copy %s.schedule to test/sim/testdata to make it a test\n", path)
	return b.String()
}

// shrink removes whole programs, and then single steps, for as long as the schedule still fails.
func shrink(s *schedule.Schedule, fails func(text []byte) bool, budget time.Duration) {
	start, allSteps := time.Now(), s.Steps
	failsWith := func(steps []schedule.Step) bool {
		s.Steps = steps
		return fails(s.Marshal())
	}
	stepsOfPrograms := func(kept []schedule.Program) []schedule.Step {
		return slices.DeleteFunc(slices.Clone(allSteps), func(step schedule.Step) bool {
			p := s.ProgramOf(step)
			return p.Workload != "" && !slices.Contains(kept, p)
		})
	}
	neededPrograms := search.Shrink(programsOf(s), func(kept []schedule.Program) bool { return failsWith(stepsOfPrograms(kept)) }, budget)
	s.Steps = search.Shrink(stepsOfPrograms(neededPrograms), failsWith, budget-time.Since(start))
}

// programsOf returns the programs that have steps.
func programsOf(s *schedule.Schedule) (programs []schedule.Program) {
	for _, step := range s.Steps {
		if p := s.ProgramOf(step); p.Workload != "" && !slices.Contains(programs, p) {
			programs = append(programs, p)
		}
	}
	return programs
}

// saveReport writes a schedule and its log to the directory REPORTS, and returns their path without a suffix.
func saveReport(t *testing.T, s *schedule.Schedule, result search.Result, name string) string {
	path := filepath.Join(cmp.Or(os.Getenv("REPORTS"), filepath.Join(os.TempDir(), "warren-simulate")), name)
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
