package envelope

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/test/harness"
)

const (
	// Multiplying a dimension by ten may multiply the CPU time by at most growthMax. CPU times below
	// growthFloor are too small to measure reliably.
	growthMax, growthFloor = 15, 150 * time.Millisecond
	growthRounds           = 2 // a violation requires this many measurements above the bound

	skippedSeedsMax = 10_000
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// TestLoads is run by make envelope.
func TestLoads(t *testing.T) {
	s := newSuite(t, "envelope")
	s.forEachLoad(func(l Load, reportDir string) (string, *Violation) {
		result := Run(t, s.binary, l, reportDir)
		return fmt.Sprintf("%.1f s of CPU (estimate %.1f), %d MiB", result.CPU.Seconds(), l.estimatedCost().Seconds(), result.PeakMemory>>20), result.Violation
	})
}

// TestGrowth is run by make envelope NAME=growth. It compares each load with variants in which one large dimension
// is reduced to a tenth.
func TestGrowth(t *testing.T) {
	s := newSuite(t, "envelope NAME=growth")
	s.forEachLoad(func(l Load, reportDir string) (summary string, _ *Violation) {
		if l.failsNode() { // the cost of a failure depends on its timing
			l.Event = none
		}
		l.Standby = none // so does the number of messages that a standby copies
		fullResult := Run(t, s.binary, l, reportDir)
		summary = fmt.Sprintf("%.1f s of CPU", fullResult.CPU.Seconds())
		for _, d := range dimensions {
			if *d.field(&l) < d.largeMin || fullResult.Violation != nil {
				continue
			}
			smaller := l
			*d.field(&smaller) /= 10
			var smallResult Result
			for round := 1; ; round++ {
				if smallResult = Run(t, s.binary, smaller.nearestFeasible(), reportDir); smallResult.Violation != nil {
					return summary + ", with a tenth of the " + d.name, smallResult.Violation
				}
				if fullResult.CPU <= growthMax*max(smallResult.CPU, growthFloor) {
					break
				}
				if round == growthRounds {
					return summary, &Violation{"growth", fmt.Sprintf("ten times the %s raise the CPU time from %v to %v", d.name, smallResult.CPU, fullResult.CPU)}
				}
				if fullResult = Run(t, s.binary, l, reportDir); fullResult.Violation != nil {
					return summary, fullResult.Violation
				}
			}
			summary += fmt.Sprintf(", %s ×%.1f", d.name, float64(fullResult.CPU)/float64(max(smallResult.CPU, growthFloor)))
		}
		return summary, fullResult.Violation
	})
}

// suite distributes seeds to concurrent jobs, as the environment variables specify, and reports their
// results.
type suite struct {
	t         *testing.T
	target    string // make target
	binary    string
	options   string // extra arguments of the command that reproduces a load
	fixedLoad *Load  // replaces the generated loads

	mu                sync.Mutex
	nextSeed, endSeed uint64
	deadline          time.Time
	loads, violations int
	skipped           int // consecutive seeds
}

func newSuite(t *testing.T, target string) *suite {
	s := &suite{t: t, target: target, binary: harness.Binary(t), nextSeed: envUint(t, "SEED", 1)}
	if revision := os.Getenv("OLD"); revision != "" {
		s.binary, s.options = harness.BuildRevision(t, revision), " OLD="+revision
	} else if filepath.Base(s.binary) != "warren" {
		s.options = " " + harness.BinaryEnv + "=" + s.binary
	}
	if line := os.Getenv("LOAD"); line != "" {
		l, err := Parse(line)
		if err != nil {
			t.Fatalf("LOAD: %v", err)
		}
		s.fixedLoad = &l
	}
	count := uint64(1)
	if text := os.Getenv("TIME"); text != "" {
		limit, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("TIME: %v", err)
		}
		s.deadline, count = time.Now().Add(limit), 1<<32
	}
	s.endSeed = s.nextSeed + envUint(t, "LOADS", count)
	return s
}

func envUint(t *testing.T, variable string, fallback uint64) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(variable), fmt.Sprint(fallback)), 10, 63)
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return n
}

// takeSeed skips the seeds whose loads do not contain the text in ONLY.
func (s *suite) takeSeed() (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.fixedLoad == nil && !strings.Contains(Generate(s.nextSeed).String(), os.Getenv("ONLY")) {
		if s.nextSeed, s.endSeed, s.skipped = s.nextSeed+1, s.endSeed+1, s.skipped+1; s.skipped > skippedSeedsMax {
			s.t.Errorf("no load contains ONLY=%s", os.Getenv("ONLY"))
			return 0, false
		}
	}
	s.skipped = 0
	s.nextSeed++
	return s.nextSeed - 1, s.nextSeed <= s.endSeed && (s.deadline.IsZero() || time.Now().Before(s.deadline))
}

// forEachLoad checks the loads, and fails the test if any has a violation.
func (s *suite) forEachLoad(check func(l Load, reportDir string) (summary string, _ *Violation)) {
	var jobs sync.WaitGroup
	for range max(1, envUint(s.t, "JOBS", 3)) {
		jobs.Go(func() {
			for seed, ok := s.takeSeed(); ok; seed, ok = s.takeSeed() {
				l, name, reproArgs := Generate(seed), fmt.Sprint("seed ", seed), fmt.Sprintf("SEED=%d LOADS=1", seed)
				if s.fixedLoad != nil {
					l, name, reproArgs = *s.fixedLoad, fmt.Sprint("run ", seed), fmt.Sprintf("LOAD='%s'", s.fixedLoad)
				}
				dir, start := filepath.Join(reportsDir(), fmt.Sprintf("%d-%d", os.Getpid(), seed)), time.Now()
				summary, v := check(l, dir)
				text := fmt.Sprintf("%s: %s: %.0f s, %s\n", name, l, time.Since(start).Seconds(), summary)
				if v != nil {
					text += fmt.Sprintf("    VIOLATION %s: %s\n    repeat: make %s %s%s\n", v.Kind, v.Detail, s.target, reproArgs, s.options)
				}
				if _, err := os.Stat(dir); err == nil {
					text += "    logs and profiles: " + dir + "\n"
				}
				s.report(text, v != nil)
			}
		})
	}
	jobs.Wait()
	fmt.Printf("%d loads, %d violations\n", s.loads, s.violations)
	if s.violations > 0 {
		s.t.Fail()
	}
}

func (s *suite) report(text string, violated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Print(text)
	if s.loads++; violated {
		s.violations++
	}
}

func reportsDir() string {
	return cmp.Or(os.Getenv("REPORTS"), filepath.Join(os.TempDir(), "warren-envelope"))
}
