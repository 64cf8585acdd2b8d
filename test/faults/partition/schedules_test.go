package partition

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/test/harness/nemesis"
)

const (
	// defaultDuration is how long schedules are started if no count is given.
	defaultDuration = 3 * time.Minute
	// defaultJobs is the number of concurrent schedules. They are mostly idle.
	defaultJobs = 3
)

// TestSchedules injects seeded network and node faults, and checks the clients' observations against Warren's
// guarantees.
func TestSchedules(t *testing.T) {
	longtest.Require(t, "starts real processes")
	if reason := nemesis.MissingRequirement(); reason != "" {
		t.Skip(reason)
	}
	s := newSeries(t)
	var wg sync.WaitGroup
	for range envInt(jobsEnv, defaultJobs) {
		wg.Go(func() {
			for seed, ok := s.nextSeed(); ok; seed, ok = s.nextSeed() {
				s.runSchedule(t, seed)
			}
		})
	}
	wg.Wait()
	t.Logf("%d schedules on %d nodes, from seed %d on\n%s", len(s.outcomes), s.nodes, s.firstSeed, s.outcomes)
}

// series is a sequence of schedules with consecutive seeds.
type series struct {
	nodes, firstSeed, count int // a count of 0 runs schedules until the deadline
	deadline                time.Time
	kinds                   []nemesis.Kind

	mu       sync.Mutex
	started  int
	outcomes nemesis.Table
}

func newSeries(t *testing.T) *series {
	s := &series{nodes: envInt(nodesEnv, 3), count: envInt(seedsEnv, 0), firstSeed: envInt(seedEnv, 0), deadline: time.Now().Add(defaultDuration)}
	if s.firstSeed == 0 {
		s.firstSeed = 1 + rand.IntN(1_000_000)
	}
	if text := os.Getenv(timeEnv); text != "" {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("%s: %v", timeEnv, err)
		}
		s.deadline = time.Now().Add(d)
	}
	s.kinds = nemesis.Kinds(s.nodes, os.Getenv(kindsEnv))
	if s.count == 0 && os.Getenv(kindsEnv) == "" {
		s.kinds = slices.DeleteFunc(s.kinds, func(k nemesis.Kind) bool { return k.Long })
	}
	if len(s.kinds) == 0 {
		t.Fatalf("%s names no kind of schedule", kindsEnv)
	}
	return s
}

// nextSeed returns the next seed, or false when the series is complete.
func (s *series) nextSeed() (seed int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count > 0 && s.started == s.count || s.count == 0 && time.Now().After(s.deadline) {
		return 0, false
	}
	s.started++
	return s.firstSeed + s.started - 1, true
}

func (s *series) runSchedule(t *testing.T, seed int) {
	k := s.kinds[seed%len(s.kinds)]
	t.Run(fmt.Sprintf("%s/seed=%d", k.Name, seed), func(t *testing.T) {
		o := nemesis.FailedOutcome(k) // replaced if the schedule finishes
		defer func() {
			if !t.Skipped() {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.outcomes = append(s.outcomes, o)
			}
		}()
		o = nemesis.Schedule{Kind: k, Nodes: s.nodes, Seed: uint64(seed)}.Execute(t)
	})
}
