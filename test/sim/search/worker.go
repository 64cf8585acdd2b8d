// Package search runs the jobs of a random search in worker processes, so that a panic or a
// hang fails one job and the search goes on. It also shrinks failing inputs.
package search

import (
	"encoding/gob"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"time"
)

// Result is the outcome of a job.
type Result struct {
	Messages   int
	Violations []Violation
	Log        string
}

// Violation is a property that did not hold.
type Violation struct{ Property, Text string }

// Properties that this package reports.
const (
	Crash = "crash" // the worker ended during the job: a panic, a deadlocked bubble or a data race
	Hang  = "hang"  // the job did not end
)

// workerEnv marks a worker. Its value is the interval of the watchdog.
const workerEnv = "WARREN_SEARCH_WORKER"

// The file descriptors of a worker's pipes.
const (
	jobsFD      = 3
	responsesFD = 4
)

const (
	// A worker is replaced after so many jobs, because a crash loses its coverage counters,
	// or when so much of its memory is still in use after a job.
	jobsMax     = 500
	retainedMax = 256 << 20
	// gcPercent trades memory for CPU time. Nearly all that a job allocates is garbage at its end.
	gcPercent = 400
)

// The watchdog counts its own ticks, not the time, so that a stopped process is not taken for hung.
const (
	watchdogTick = 500 * time.Millisecond
	stalledTicks = 16  // without an allocation
	jobTicks     = 240 // in all
	raceSlowdown = 5
	memoryMax    = 2 << 30
)

// response is a Result on its way to the pool.
type response struct {
	Result Result
	Last   bool // the worker takes no more jobs
}

// IsWorker reports whether a Pool has started this process.
func IsWorker() bool { return os.Getenv(workerEnv) != "" }

// Serve calls run for each job of the pool, on the caller's goroutine. The worker's test
// must end when Serve returns: that writes the coverage counters.
func Serve(run func(job []byte) Result) {
	tick, err := time.ParseDuration(os.Getenv(workerEnv))
	if err != nil {
		panic("search.Serve was called outside of a worker")
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	jobs, responses := gob.NewDecoder(os.NewFile(jobsFD, "jobs")), gob.NewEncoder(os.NewFile(responsesFD, "responses"))
	for count := 1; ; count++ {
		var job []byte
		if jobs.Decode(&job) != nil {
			return // the pool was closed
		}
		done := make(chan struct{})
		go func() {
			if reason := watch(tick, done); reason != "" {
				_ = responses.Encode(response{hung(reason), true}) // on an error the pool reports a crash
				os.Exit(1)
			}
		}()
		r := response{Result: run(job)}
		done <- struct{}{}
		r.Last = count == jobsMax || readMetric("/gc/heap/live:bytes") > retainedMax
		if responses.Encode(r) != nil || r.Last {
			return
		}
	}
}

// watch returns why the job counts as hung, or "" when it is done.
func watch(tick time.Duration, done <-chan struct{}) (reason string) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var allocated uint64
	for ticks, stalled := 1, 0; ; ticks++ {
		select {
		case <-done:
			return ""
		case <-ticker.C:
		}
		metrics.Read(samples)
		if stalled++; samples[0].Value.Uint64() != allocated {
			allocated, stalled = samples[0].Value.Uint64(), 0
		}
		switch live := samples[1].Value.Uint64(); {
		case stalled == stalledTicks:
			return fmt.Sprintf("no progress for %v", stalledTicks*tick)
		case ticks >= jobTicks && ticks >= jobTicks*slowdown():
			return fmt.Sprintf("still busy after %v", time.Duration(ticks)*tick)
		case live > memoryMax:
			return fmt.Sprintf("%d MiB of memory in use", live>>20)
		}
	}
}

// slowdown is how much longer jobs may take in this build.
func slowdown() int {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return raceSlowdown
	}
	return 1
}

func readMetric(name string) uint64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

// hung returns a Result with all goroutines in its log. Its text has the goroutines that
// keep the clock of a bubble from advancing.
func hung(reason string) Result {
	dump := make([]byte, outputMax)
	all := string(dump[:runtime.Stack(dump, true)])
	for stack := range strings.SplitSeq(all, "\n\n") {
		if header, _, _ := strings.Cut(stack, "\n"); strings.Contains(header, "synctest bubble") && !strings.Contains(header, "(durable)") {
			reason += "\n\n" + stack
		}
	}
	return Result{Violations: []Violation{{Hang, truncate(reason)}}, Log: all}
}

// textMax bounds the text of a crash or a hang. The log has all of it.
const textMax = 6 << 10

func truncate(text string) string { return text[:min(len(text), textMax)] }
