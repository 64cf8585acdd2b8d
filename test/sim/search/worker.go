// Package search runs the jobs of a random search in worker processes, so that a panic or a hang fails only
// one job. It also shrinks failing inputs.
package search

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"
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
	// Hash identifies what happened. Two runs with the same hash had the same history.
	Hash uint64
	// Erased counts the valid histories from which a message was erased, and Noticed those that then failed.
	Erased, Noticed int
	// Replayed holds, for each program in lockstep, the share of its steps that was checked exactly.
	Replayed []float64
	// Situations are those that the run has reached; see package situation.
	Situations []string
	// CPU is the CPU time of the worker. The pool sets it.
	CPU time.Duration
}

// AddErasure counts one erased message, if there was one.
func (r *Result) AddErasure(noticed, erased bool) {
	if erased {
		r.Erased++
	}
	if noticed {
		r.Noticed++
	}
}

// Add appends a violation.
func (r *Result) Add(property, text string) {
	r.Violations = append(r.Violations, Violation{property, text})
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

// resultFile is where a worker writes its Result, in its working directory.
const resultFile = "result.gob"

// gcPercent trades memory for CPU time. Nearly all that a job allocates is garbage at its end.
const gcPercent = 400

// The limits of the watchdog, in ticks. It measures CPU time, so that a stopped or starved process is not
// reported as hung. A deadlock uses no CPU time, and is detected by counting ticks.
const (
	watchdogTick = 500 * time.Millisecond
	stalledTicks = 16  // CPU time without an allocation
	jobTicks     = 240 // total CPU time of a job
	blockedTicks = 120 // ticks received by the watchdog without an allocation
	raceSlowdown = 5
	memoryMax    = 4 << 30 // five simulated disks are in memory
)

// IsWorker reports whether a Pool has started this process.
func IsWorker() bool { return os.Getenv(workerEnv) != "" }

// Serve calls run with the worker's job, on the caller's goroutine. The worker's test must end when Serve
// returns, so that the coverage counters are written.
func Serve(run func(job []byte) Result) {
	tick, err := time.ParseDuration(os.Getenv(workerEnv))
	if err != nil {
		panic("search.Serve was called outside of a worker")
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	job, err := io.ReadAll(os.Stdin)
	if err != nil {
		panic(err)
	}
	stop := startWatchdog(tick)
	result := run(job)
	stop()
	writeResult(result)
}

// writeResult panics if it fails, which the pool reports as a crash.
func writeResult(result Result) {
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(result); err != nil {
		panic(err)
	}
	if err := os.WriteFile(resultFile, encoded.Bytes(), 0o600); err != nil {
		panic(err)
	}
}

// startWatchdog ends the process if the job hangs before stop is called.
func startWatchdog(tick time.Duration) (stop func()) {
	// The first use of a timer or a metric initializes package variables. That must not occur at a random point of the job.
	ticks := time.Tick(tick)
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	w := watchdog{tick: tick, cpuMax: tick * time.Duration(jobTicks*slowdown())}
	startCPU, done := cpuTime(), make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-ticks:
			}
			metrics.Read(samples)
			reason := w.observe(usage{cpu: cpuTime() - startCPU, allocated: samples[0].Value.Uint64(), live: samples[1].Value.Uint64()})
			if reason != "" {
				writeResult(hangResult(reason))
				os.Exit(1)
			}
		}
	}()
	return func() { done <- struct{}{} }
}

// usage is the CPU time of a job, and the memory of its process in bytes.
type usage struct {
	cpu             time.Duration
	allocated, live uint64
}

// watchdog detects whether one job hangs.
type watchdog struct {
	tick, cpuMax         time.Duration
	lastProgress         usage // at the last tick that saw an allocation
	ticksSinceAllocation int
}

// observe takes the usage at a tick, and returns why the job counts as hung, or "".
func (w *watchdog) observe(current usage) string {
	w.ticksSinceAllocation++
	if current.allocated != w.lastProgress.allocated {
		w.lastProgress, w.ticksSinceAllocation = current, 0
	}
	switch cpuSinceProgress := current.cpu - w.lastProgress.cpu; {
	case cpuSinceProgress >= stalledTicks*w.tick:
		return fmt.Sprintf("no progress in %v of CPU time", cpuSinceProgress)
	case w.ticksSinceAllocation >= blockedTicks:
		return fmt.Sprintf("no progress for %v", blockedTicks*w.tick)
	case current.cpu >= w.cpuMax:
		return fmt.Sprintf("still busy after %v of CPU time", current.cpu)
	case current.live > memoryMax:
		return fmt.Sprintf("%d MiB of memory in use", current.live>>20)
	}
	return ""
}

// slowdown returns the factor by which jobs may take longer in this build.
func slowdown() int {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return raceSlowdown
	}
	return 1
}

// hangResult returns the Result for a hung job. The log has the stacks of all goroutines. The violation's
// text has only those that keep the clock of a synctest bubble from advancing.
func hangResult(reason string) Result {
	dump := make([]byte, outputMax)
	stacks := string(dump[:runtime.Stack(dump, true)])
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		if header, _, _ := strings.Cut(stack, "\n"); strings.Contains(header, "synctest bubble") && !strings.Contains(header, "(durable)") {
			reason += "\n\n" + stack
		}
	}
	return Result{Violations: []Violation{{Hang, truncate(reason)}}, Log: stacks}
}

// textMax limits the text of a crash or hang violation. Result.Log has the full output.
const textMax = 6 << 10

func truncate(text string) string { return text[:min(len(text), textMax)] }
