// Package runner executes a schedule: it starts the clusters, runs the steps of all workloads in one loop,
// injects the faults, and collects the violations. Simulated clusters require a testing/synctest bubble.
package runner

import (
	"fmt"
	"sync"
	"time"

	"warren/node/settings"
	"warren/test/sim/cluster"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

// Workload drives and checks the programs of one kind. Run calls the methods in the order in which they
// are listed. SetUp, Verify and TearDown run concurrently with those of the other workloads.
type Workload interface {
	// Configure adjusts the configuration of each process of a side before it starts.
	Configure(side int, cfg *settings.Config)
	// SetUp creates the programs' vhosts, and reports whether it succeeded.
	SetUp() bool
	// Start starts a step in the background. Run calls wait if the step is synchronous.
	Start(step schedule.Step) (wait func())
	// Wait returns when all started steps have ended.
	Wait()
	// Verify consumes the remaining messages from the healed clusters, and reports whether it succeeded.
	// It is skipped if a SetUp or the healing has failed.
	Verify() bool
	// TearDown stops the remaining clients. verified reports whether Verify succeeded in all workloads.
	TearDown(verified bool)
	// Report adds the workload's message count, failures and violations to result.
	Report(result *search.Result)
}

// Properties that Run reports.
const (
	progressProperty = "progress" // a cluster did not start or heal
	healthProperty   = "health"   // see cluster.Inspect
)

// Run executes the world's schedule. workloads must have an entry for each of its workloads.
func Run(w *World, workloads map[schedule.Workload]Workload) (result search.Result) {
	if err := w.startClusters(workloads); err != nil {
		result.Add(progressProperty, err.Error())
		return result
	}
	defer cluster.StopAll(w.Clusters)
	ok := All(workloads, Workload.SetUp)
	if ok {
		w.runSteps(workloads)
		if err := w.heal(); err != nil {
			ok = false
			result.Add(progressProperty, err.Error())
		}
	}
	if ok {
		for _, text := range w.checkGivenUp() {
			result.Add(givenUpProperty, text)
		}
	}
	ok = ok && All(workloads, Workload.Verify)
	All(workloads, func(workload Workload) bool {
		workload.TearDown(ok)
		return true
	})
	for _, name := range w.Schedule.Workloads() {
		workloads[name].Report(&result)
	}
	result.Situations = w.situations()
	if len(result.Violations) == 0 {
		for _, c := range w.Clusters {
			c.EmptyTrash()
		}
	}
	for side, c := range w.Clusters {
		if len(result.Violations) > 0 {
			break
		}
		for _, text := range c.Inspect(w.Clusters...) {
			result.Add(healthProperty, fmt.Sprintf("side %d: %s", side, text))
		}
	}
	if len(w.Clusters) > 0 {
		result.Hash = w.Clusters[0].TrafficHash()
	}
	if len(result.Violations) > 0 {
		for side, c := range w.Clusters {
			result.Log += fmt.Sprintf("side %d:\n%s", side, c.Log())
		}
	}
	return result
}

// runSteps returns when all steps and faults have ended.
func (w *World) runSteps(workloads map[schedule.Workload]Workload) {
	var faults sync.WaitGroup
	for _, step := range w.Schedule.Steps {
		pauseMs, async := step.Timing()
		time.Sleep(Milliseconds(*pauseMs))
		switch f, isFault := step.(*schedule.Fault); {
		case isFault && *async:
			faults.Go(func() { w.inject(f) })
		case isFault:
			w.inject(f)
		default:
			wait := workloads[w.Schedule.ProgramOf(step).Workload].Start(step)
			if !*async {
				wait()
			}
		}
	}
	faults.Wait()
	for _, workload := range workloads {
		workload.Wait()
	}
}

// All calls do concurrently for each value, and reports whether all calls returned true.
func All[K comparable, V any](values map[K]V, do func(V) bool) bool {
	results, ok := make(chan bool), true
	for _, v := range values {
		go func() { results <- do(v) }()
	}
	for range len(values) {
		ok = <-results && ok
	}
	return ok
}

// Milliseconds converts a time in a schedule to a duration.
func Milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }
