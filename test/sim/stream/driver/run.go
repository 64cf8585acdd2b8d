// Package driver runs a schedule of streams on a simulated cluster, inside a bubble of testing/synctest.
package driver

import (
	"fmt"
	"sync"
	"time"

	"warren/test/sim/cluster"
	"warren/test/sim/network"
	"warren/test/sim/search"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// stepWait is how long the next step waits for a step of a client or an operator.
const stepWait = time.Second

// world is the state of one run.
type world struct {
	cluster  *cluster.Cluster
	start    time.Time
	programs map[int]*program
	steps    sync.WaitGroup
}

func (w *world) now() time.Duration { return time.Since(w.start) }

func (w *world) begin() model.Span {
	return model.Span{From: w.now(), To: model.Never}
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// Run performs a schedule, heals the cluster, reads and deletes all streams, and judges the history of each.
func Run(s *ops.Schedule) (result search.Result) {
	w := &world{start: time.Now(), programs: map[int]*program{}}
	var err error
	if w.cluster, err = cluster.Start(cluster.Config{Seed: s.Seed, Nodes: s.Nodes, Groups: 1, Limits: s.Limits, Configure: listen}); err != nil {
		return search.Result{Violations: []search.Violation{{Property: model.Progress, Text: err.Error()}}}
	}
	defer w.cluster.Stop()
	if s.LatencyMs > 0 {
		w.cluster.Impair(w.cluster, network.Impairment{Latency: milliseconds(s.LatencyMs)})
	}
	for i, p := range s.Streams {
		if s.Used(i) {
			w.programs[i] = newProgram(w, p, fmt.Sprint("program", i))
		}
	}
	result.Violations = w.perform(s.Steps)
	for i := range s.Streams {
		if p := w.programs[i]; p != nil {
			p.stopReaders()
			p.report(&result)
		}
	}
	if len(result.Violations) == 0 {
		for _, text := range w.cluster.Inspect() {
			result.Violations = append(result.Violations, search.Violation{Property: "health", Text: text})
		}
	}
	if len(result.Violations) > 0 {
		result.Log += w.cluster.Log()
	}
	return result
}

// perform returns the violations of the cluster. The programs record their own.
func (w *world) perform(steps []ops.Step) []search.Violation {
	if !w.forAll((*program).setUp) {
		return nil
	}
	time.Sleep(400 * time.Millisecond) // after the pause, no fault can undo the set-up
	for _, s := range steps {
		if p := w.programs[s.Program]; s.RestoredPercent > 0 {
			p.visitors = append(p.visitors, s)
			continue
		}
		time.Sleep(milliseconds(s.PauseMs))
		w.launch(s)
	}
	w.steps.Wait()
	err := w.cluster.Heal()
	w.recordFaults()
	if err != nil {
		return []search.Violation{{Property: model.Progress, Text: err.Error()}}
	}
	if !w.forAll((*program).audit) || !w.forAll((*program).restore) || !w.forAll((*program).trim) {
		return nil
	}
	if err := await(w.checkReplicas); err != nil {
		return []search.Violation{{Property: "replicas", Text: err.Error()}}
	}
	if !w.forAll((*program).remove) {
		return nil
	}
	if err := await(w.checkNoFiles); err != nil {
		return []search.Violation{{Property: "disk", Text: err.Error()}}
	}
	return nil
}

// forAll runs a phase of all programs, and reports whether all have succeeded.
func (w *world) forAll(phase func(*program) error) (ok bool) {
	var all sync.WaitGroup
	for _, p := range w.programs {
		all.Go(func() { p.failure = phase(p) })
	}
	all.Wait()
	for _, p := range w.programs {
		if p.failure != nil {
			return false
		}
	}
	return true
}

// launch starts a step, and waits for it unless it is asynchronous.
func (w *world) launch(s ops.Step) {
	done, work, limit, group := make(chan struct{}), func() { w.cluster.Inject(s.Fault) }, time.Hour, &w.steps
	if p := w.programs[s.Program]; s.Op != ops.Inject {
		if work, limit = p.enqueue(s, done), stepWait; s.Op == ops.Read && s.LastsMs == 0 {
			group = &p.readers
		}
	}
	group.Go(func() {
		defer close(done)
		work()
	})
	if !s.Async {
		select {
		case <-done:
		case <-time.After(limit):
		}
	}
}

func (w *world) recordFaults() {
	for _, d := range w.cluster.Disturbances() {
		lasted := model.Span{From: d.From.Sub(w.start), To: w.now()}
		if !d.To.IsZero() {
			lasted.To = d.To.Sub(w.start)
		}
		for _, p := range w.programs {
			p.record(func(h *model.History) {
				h.Faults, h.ClocksJumped = append(h.Faults, lasted), h.ClocksJumped || d.ClockShift != 0
				if d.LosesData {
					h.Breaks = append(h.Breaks, &model.Break{Span: lasted, Recovery: true})
					p.doubted = min(p.doubted, lasted.From)
				}
			})
		}
	}
}

// checkReplicas requires that enough members have each segment file, with the same bytes.
func (w *world) checkReplicas() error {
	all := cluster.StreamFiles(w.cluster)
	files := 0
	for node, own := range all {
		for name, data := range own {
			copies := 0
			for otherNode, others := range all {
				if other, has := others[name]; has && other != data {
					return fmt.Errorf("the file %v differs on %s (%d bytes) and %s (%d bytes)", name, node, len(data), otherNode, len(other))
				} else if has {
					copies++
				}
			}
			if files++; copies < min(3, len(all)) {
				return fmt.Errorf("only %d of %d members have the file %v of %s", copies, len(all), name, node)
			}
		}
	}
	if files < len(w.programs) {
		return fmt.Errorf("%d streams have %d files", len(w.programs), files)
	}
	return nil
}

func (w *world) checkNoFiles() error {
	for node, files := range cluster.StreamFiles(w.cluster) {
		for name := range files {
			return fmt.Errorf("all streams are deleted, and %s still has the file %v", node, name)
		}
	}
	return nil
}
