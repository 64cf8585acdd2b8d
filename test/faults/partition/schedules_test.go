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
	// defaultDuration is how long schedules are begun where nobody says how many.
	defaultDuration = 3 * time.Minute
	// defaultJobs is how many run beside each other: they wait most of their time.
	defaultJobs = 3
)

// TestSchedules has the network and the nodes of clusters fail in ways that
// seeds fix, and holds what clients saw against what Warren promises.
func TestSchedules(t *testing.T) {
	if why := nemesis.Missing(); why != "" || testing.Short() {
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

// series are schedules with one seed after another.
type series struct {
	nodes, first, count int // a count of 0 is as many as begin until a time
	until               time.Time
	pool                []nemesis.Kind

	mu      sync.Mutex
	started int
	done    nemesis.Table
}

// newSeries makes the series that the environment asks for.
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

// next is the seed of the next schedule, if there is to be one.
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
		o := nemesis.Broken(k) // unless it comes to an end
		defer func() {
			if !t.Skipped() {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.done = append(s.done, o)
			}
		}()
		o = nemesis.Schedule{Kind: k, Nodes: s.nodes, Seed: uint64(seed)}.Live(t)
	})
}
