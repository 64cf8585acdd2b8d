package partition

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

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
	if why := nemesis.MissingRequirement(); why != "" || testing.Short() {
		t.Skip(why)
	}
	s := newSeries(t)
	var work sync.WaitGroup
	for range envInt(jobsEnv, defaultJobs) {
		work.Go(func() {
			for seed, ok := s.next(); ok; seed, ok = s.next() {
				s.run(t, seed)
			}
		})
	}
	work.Wait()
	t.Logf("%d schedules on %d nodes, from seed %d on\n%s", len(s.done), s.nodes, s.first, s.done)
}

// series is a sequence of schedules with consecutive seeds.
type series struct {
	nodes, first, count int // a count of 0 runs schedules until the deadline
	until               time.Time
	pool                []nemesis.Kind

	mu      sync.Mutex
	started int
	done    nemesis.Table
}

// newSeries configures a series from the environment.
func newSeries(t *testing.T) *series {
	s := &series{nodes: envInt(nodesEnv, 3), count: envInt(seedsEnv, 0), first: envInt(seedEnv, 0), until: time.Now().Add(defaultDuration)}
	if s.first == 0 {
		s.first = 1 + rand.IntN(1_000_000)
	}
	if text := os.Getenv(timeEnv); text != "" {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("%s: %v", timeEnv, err)
		}
		s.until = time.Now().Add(d)
	}
	s.pool = nemesis.Kinds(s.nodes, os.Getenv(kindsEnv))
	if s.count == 0 && os.Getenv(kindsEnv) == "" {
		s.pool = slices.DeleteFunc(s.pool, func(k nemesis.Kind) bool { return k.Long })
	}
	if len(s.pool) == 0 {
		t.Fatalf("%s names no kind of schedule", kindsEnv)
	}
	return s
}

// next returns the next seed, or false when the series is complete.
func (s *series) next() (seed int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count > 0 && s.started == s.count || s.count == 0 && time.Now().After(s.until) {
		return 0, false
	}
	s.started++
	return s.first + s.started - 1, true
}

func (s *series) run(t *testing.T, seed int) {
	k := s.pool[seed%len(s.pool)]
	t.Run(fmt.Sprintf("%s/seed=%d", k.Name, seed), func(t *testing.T) {
		o := nemesis.Broken(k) // replaced if the schedule finishes
		defer func() {
			if !t.Skipped() {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.done = append(s.done, o)
			}
		}()
		o = nemesis.Schedule{Kind: k, Nodes: s.nodes, Seed: uint64(seed)}.Execute(t)
	})
}
