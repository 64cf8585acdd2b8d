// Package driver executes the steps of the stream workload over the stream protocol, AMQP and STOMP,
// and records a history for each stream.
package driver

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"warren/node/settings"
	"warren/test/sim/cluster"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// workload implements runner.Workload.
type workload struct {
	*runner.World
	cluster  *cluster.Cluster
	programs map[int]*program // by program number; programs without steps are omitted
	steps    sync.WaitGroup
	// faultsRecorded guards recordFaults, which Report needs even if Verify was skipped.
	faultsRecorded sync.Once
	// violations holds the failed checks of the cluster's stream files. Each program records its other
	// violations itself.
	violations []search.Violation
}

// New returns a stream workload that runs in world.
func New(world *runner.World) runner.Workload {
	w := &workload{World: world, programs: map[int]*program{}}
	for _, s := range schedule.StepsOf[*ops.Step](world.Schedule) {
		if w.programs[s.Program] == nil {
			w.programs[s.Program] = newProgram(w, world.Schedule.Streams[s.Program], fmt.Sprint("program", s.Program))
		}
	}
	return w
}

// beginSpan returns a span that starts now and has not ended.
func (w *workload) beginSpan() model.Span { return model.Span{From: w.Now(), To: model.Never} }

// Configure enables the stream protocol on side 0.
func (w *workload) Configure(side int, cfg *settings.Config) {
	if side == 0 {
		host, _, _ := strings.Cut(cfg.AMQPListen, ":")
		cfg.Stream.Listen = fmt.Sprint(host, ":", nativePort)
	}
}

func (w *workload) SetUp() bool {
	w.cluster = w.Clusters[0]
	defer time.Sleep(runner.SetUpPause)
	return w.runPhase((*program).setUp)
}

func (w *workload) Start(step schedule.Step) (wait func()) {
	s := step.(*ops.Step)
	return w.programs[s.Program].startStep(*s)
}

// Wait implements runner.Workload. Readers without a time limit keep running.
func (w *workload) Wait() { w.steps.Wait() }

// Verify reads each stream, restores its latest backup, and trims it.
func (w *workload) Verify() bool {
	w.faultsRecorded.Do(w.recordFaults)
	return w.runPhase((*program).verify) && w.runPhase((*program).restore) && w.runPhase((*program).checkRetention)
}

// TearDown compares the replicas, deletes the streams, and checks that their files are gone. These checks
// cover all stream files of the cluster, so they must follow Verify, in which links delete their streams.
func (w *workload) TearDown(verified bool) {
	awaitCheck := func(property string, check func() error) bool {
		err := pollUntilSuccess(check)
		if err != nil {
			w.violations = append(w.violations, search.Violation{Property: property, Text: err.Error()})
		}
		return err == nil
	}
	if verified && awaitCheck("replicas", w.checkReplicas) && w.runPhase((*program).deleteVHost) {
		awaitCheck("disk", w.checkNoFiles)
	}
	for _, p := range w.programs {
		p.stopReaders()
	}
}

func (w *workload) Report(result *search.Result) {
	w.faultsRecorded.Do(w.recordFaults)
	result.Violations = append(result.Violations, w.violations...)
	for _, i := range slices.Sorted(maps.Keys(w.programs)) {
		w.programs[i].report(result)
	}
}

// runPhase runs a phase in all programs concurrently, and reports whether all succeeded.
func (w *workload) runPhase(phase func(*program) error) bool {
	return runner.All(w.programs, func(p *program) bool {
		p.phaseErr = phase(p)
		return p.phaseErr == nil
	})
}

func (w *workload) recordFaults() {
	for _, p := range w.programs {
		p.withHistory(func(h *model.History) { h.Clocks = w.Clocks[0] })
	}
	for _, f := range w.FaultsWithin(0) {
		span := model.Span{From: f.From, To: f.To}
		for _, p := range w.programs {
			p.withHistory(func(h *model.History) {
				h.Faults = append(h.Faults, span)
				if f.LosesData {
					h.Breaks = append(h.Breaks, &model.Break{Span: span, Recovery: true})
					p.mayBeMissingSince = min(p.mayBeMissingSince, span.From)
				}
			})
		}
	}
}

// checkReplicas checks that each segment file exists on enough nodes, and that all its copies are identical.
func (w *workload) checkReplicas() error {
	filesByNode := cluster.StreamFiles(w.cluster)
	files := 0
	for node, nodeFiles := range filesByNode {
		for name, data := range nodeFiles {
			copies := 0
			for otherNode, otherFiles := range filesByNode {
				if other, has := otherFiles[name]; has && other != data {
					return fmt.Errorf("the file %v differs on %s (%d bytes) and %s (%d bytes)", name, node, len(data), otherNode, len(other))
				} else if has {
					copies++
				}
			}
			files++
			if copies < min(3, len(filesByNode)) {
				return fmt.Errorf("only %d of %d members have the file %v of %s", copies, len(filesByNode), name, node)
			}
		}
	}
	if files < len(w.programs) {
		return fmt.Errorf("%d streams have %d files", len(w.programs), files)
	}
	return nil
}

func (w *workload) checkNoFiles() error {
	for node, files := range cluster.StreamFiles(w.cluster) {
		for name := range files {
			return fmt.Errorf("all streams are deleted, and %s still has the file %v", node, name)
		}
	}
	return nil
}
