package app

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"warren/test/ordinary/score"
)

// ledger records what happens to the jobs of a run, which are numbered from 0. It is safe for concurrent use.
type ledger struct {
	jobs    int
	allDone chan struct{}

	mu          sync.Mutex
	started     map[int]time.Time
	latencies   map[int]time.Duration
	first, last time.Time // the start of the first job, and the end of the last
	faults      []string  // the events that are always wrong, without repetitions
	disturbance string    // the first event that only a restart or a consumer timeout explains
}

func newLedger(jobs int) *ledger {
	return &ledger{jobs: jobs, allDone: make(chan struct{}), started: map[int]time.Time{}, latencies: map[int]time.Duration{}}
}

// start records an attempt at a job. The job's latency counts from its first attempt.
func (l *ledger) start(job int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.first = cmp.Or(l.first, now)
	l.started[job] = cmp.Or(l.started[job], now)
}

func (l *ledger) finish(job int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	started, isKnown := l.started[job]
	_, isDone := l.latencies[job]
	switch {
	case !isKnown:
		l.addFault("a message arrived that was never sent")
	case isDone:
		l.disturbance = cmp.Or(l.disturbance, fmt.Sprintf("job %d was repeated", job))
	default:
		l.last = time.Now()
		l.latencies[job] = l.last.Sub(started)
		if len(l.latencies) == l.jobs {
			close(l.allDone)
		}
	}
}

func (l *ledger) isAllDone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.latencies) == l.jobs
}

// doneJobs returns the latency of each job that is done.
func (l *ledger) doneJobs() map[int]time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.latencies)
}

func (l *ledger) jobTimes() []time.Duration { return slices.Collect(maps.Values(l.doneJobs())) }

func (l *ledger) recordFault(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addFault(fmt.Sprintf(format, args...))
}

// addFault needs l.mu.
func (l *ledger) addFault(what string) {
	if !slices.Contains(l.faults, what) {
		l.faults = append(l.faults, what)
	}
}

func (l *ledger) recordDisturbance(what string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disturbance = cmp.Or(l.disturbance, what)
}

func (l *ledger) result(allowDisturbance bool) score.Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	var problems []string
	if len(l.latencies) < l.jobs {
		problems = append(problems, fmt.Sprintf("%d of %d jobs done", len(l.latencies), l.jobs))
	}
	problems = append(problems, l.faults...)
	if l.disturbance != "" && !allowDisturbance {
		problems = append(problems, l.disturbance)
	}
	return score.Result{
		Problem: strings.Join(problems, ", "), Elapsed: l.last.Sub(l.first), Latencies: slices.Collect(maps.Values(l.latencies)),
	}
}
