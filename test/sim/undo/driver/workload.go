// Package driver executes the steps of the undo workload over AMQP and HTTP, and records a history for each program.
package driver

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"warren/node/settings"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	"warren/test/sim/undo/model"
	"warren/test/sim/undo/ops"
)

// workload implements runner.Workload.
type workload struct {
	*runner.World
	programs  map[int]*program // by program number; programs without steps are omitted
	steps     sync.WaitGroup
	sequencer runner.Sequencer

	mu         sync.Mutex       // guards the following, and the programs' histories
	retentions []*model.Command // they affect all programs
}

// program is a vhost with its history.
type program struct {
	*workload
	vhost    string
	history  model.History
	previous *model.Entry // of the latest undo or erasure
	problems []model.Violation

	isVerifying bool
}

// New returns an undo workload that runs in world.
func New(world *runner.World) runner.Workload {
	w := &workload{World: world, programs: map[int]*program{}, sequencer: runner.Sequencer{}}
	for _, s := range schedule.StepsOf[*ops.Step](world.Schedule) {
		if w.programs[s.Program] == nil {
			w.programs[s.Program] = &program{workload: w, vhost: fmt.Sprint("undo", s.Program), history: model.History{Program: world.Schedule.Undo[s.Program]}}
		}
	}

	world.QueueLeader = w.leaderOf
	return w
}

func (w *workload) Configure(int, *settings.Config) {}

func (w *workload) SetUp() bool {
	return w.runPhase(func(p *program) error { return p.declare(0) })
}

func (w *workload) Start(step schedule.Step) (wait func()) {
	s := *step.(*ops.Step)
	p := w.programs[s.Program]

	// The model could not tell which of two overlapping settings is in force.
	key := map[ops.Op]string{ops.Retain: "retention", ops.Limit: p.vhost}[s.Op]
	return w.sequencer.Start(&w.steps, key, w.Using(step, p.vhost, s.Queue, func() { p.run(s) }))
}

func (p *program) run(s ops.Step) {
	switch s.Op {
	case ops.Publish:
		p.publish(s)
	case ops.Consume:
		p.consume(s)
	case ops.Undo, ops.Erase:
		if e := p.selectEntry(s); e != nil {
			p.runCommand(s, e)
		}
	default:
		p.runCommand(s, nil)
	}
}

func (w *workload) Wait() { w.steps.Wait() }

func (w *workload) Verify() bool { return w.runPhase((*program).bringAllBack) }

// TearDown inspects the disks while queues still exist, because their deletion would hide a body that an undo has left
// behind. An empty queue keeps a buffer, so the runner can inspect the memory only after that deletion.
func (w *workload) TearDown(verified bool) {
	if !verified || !w.runPhase((*program).fillTrash) {
		return
	}

	w.Clusters[0].EmptyTrash()
	w.Clusters[0].InspectDisks()
	w.runPhase((*program).deleteVHost)
}

func (w *workload) Report(result *search.Result) {
	for _, i := range slices.Sorted(maps.Keys(w.programs)) {
		p := w.programs[i]
		p.addUses()
		result.Messages += len(p.history.Messages)

		violations := append(p.check(), p.problems...)
		for _, v := range violations {
			result.Add(v.Property, p.vhost+": "+v.Text)
		}
		if len(violations) > 0 {
			result.Log += fmt.Sprintf("%s:\n%v\n", p.vhost, p.completeHistory())
		}
	}
}

func (p *program) check() []model.Violation { return model.Check(p.completeHistory()) }

// completeHistory adds what all programs share. No step may be running.
func (p *program) completeHistory() *model.History {
	h := p.history
	h.Commands, h.Clocks = slices.Concat(h.Commands, p.retentions), p.Clocks[0]
	for _, f := range p.FaultsWithin(0) {
		h.Faults = append(h.Faults, span(f.From, f.To))
	}
	return &h
}

// runPhase runs a phase in all programs concurrently, and reports whether all succeeded.
func (w *workload) runPhase(phase func(*program) error) bool {
	return runner.All(w.programs, func(p *program) bool {
		err := phase(p)
		if err != nil {
			p.report("progress", "%v", err)
		}
		return err == nil
	})
}

func (p *program) report(property, format string, args ...any) {
	p.record(func(*model.History) {
		p.problems = append(p.problems, model.Violation{Property: property, Text: fmt.Sprintf(format, args...)})
	})
}

func (p *program) record(change func(*model.History)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.history)
}

func (w *workload) leaderOf(program int, queue string) string {
	p := w.programs[program]
	if p == nil { // shrinking has removed it
		return ""
	}

	var q struct{ Leader string }
	_ = p.request(0, http.MethodGet, p.queuePath(queue), nil, &q) // without an answer, the fault keeps its own node
	return q.Leader
}

const (
	retryPause = 200 * time.Millisecond
	// retryTimeout is longer than the faults.
	retryTimeout = 2 * time.Minute
)

// retry repeats an attempt on one member after another.
func retry(attempt func(node int) error) error {
	for start, node := time.Now(), 0; ; node++ {
		err := attempt(node)
		if err == nil || time.Since(start) > retryTimeout {
			return err
		}
		time.Sleep(max(retryPause, time.Since(start)/10))
	}
}
