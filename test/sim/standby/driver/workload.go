// Package driver executes the steps of the standby workload on two simulated clusters, and records their history.
package driver

import (
	"cmp"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"warren/management/api"
	"warren/node"
	"warren/test/sim/network"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

// workload implements runner.Workload.
type workload struct {
	*runner.World
	ops.Program
	operator     *operator
	sequencer    runner.Sequencer
	runningSteps sync.WaitGroup
	connections  atomic.Int64
	drained      bool // the history is complete

	mu       sync.Mutex // guards the remaining fields
	history  model.History
	failures []model.Violation // those that the driver notices itself
}

// New returns a standby workload that runs in world.
func New(world *runner.World) runner.Workload {
	return &workload{World: world, Program: *world.Schedule.Standby, sequencer: runner.Sequencer{}}
}

// record calls f with the history locked.
func (w *workload) record(f func(*model.History)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.history)
}

func (w *workload) fail(property, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures = append(w.failures, model.Violation{Property: property, Text: fmt.Sprintf(format, args...)})
}

// succeeded reports whether err is nil, and otherwise records it.
func (w *workload) succeeded(err error) bool {
	if err != nil {
		w.fail(model.Progress, "at %v: %v", w.Now(), err)
	}
	return err == nil
}

func (w *workload) Configure(int, *node.Config) {}

// SetUp creates the feed's user and the program's queues on side 0.
func (w *workload) SetUp() bool {
	w.operator = newOperator(w)
	for side, c := range w.Clusters {
		c.ForbidInLog(feedPassword)
		if w.LatencyMs > 0 {
			c.Impair(w.Clusters[1-side], network.Impairment{Latency: runner.Milliseconds(w.LatencyMs)})
		}
	}
	put := func(path string, body map[string]string) error {
		return remote.Request(w.Clusters[0], 0, http.MethodPut, path, body, nil)
	}
	return w.succeeded(cmp.Or(
		put("/api/users/"+feedUser, map[string]string{"password": feedPassword, "tags": "standby"}),
		put("/api/vhosts/"+vhost, map[string]string{}),
		put("/api/permissions/"+vhost+"/guest", map[string]string{"configure": ".*", "write": ".*", "read": ".*"}),
		remote.CallOnce(w.Clusters[0], 0, vhost, w.declarations()...),
	))
}

// Start starts a step. Changes of role run one at a time, and everything else concurrently.
func (w *workload) Start(step schedule.Step) (wait func()) {
	s := *step.(*ops.Step)
	start := func(key string, work func()) (wait func()) {
		return w.sequencer.Start(&w.runningSteps, key, w.Using(step, vhost, s.Queue, work))
	}
	execute, isConcurrent := map[ops.Op]func(ops.Step){
		ops.Publish:   w.publish,
		ops.Consume:   w.consume,
		ops.Recreate:  w.recreate,
		ops.MoveQueue: w.moveQueue,
	}[s.Op]
	if isConcurrent {
		return start("", func() { execute(s) })
	}
	return start("operator", func() { w.operator.execute(s) })
}

// moveQueue asks both sides for the move. Whether they make it or not, it must have no effect on the messages.
func (w *workload) moveQueue(step ops.Step) {
	request := api.Request{Verb: "move_queue", Args: []string{step.Queue}, VHost: vhost}
	for _, side := range []int{step.Side, 1 - step.Side} {
		_ = remote.Request(w.Clusters[side], step.Node, http.MethodPost, api.ControlPath, request, nil)
	}
}

func (w *workload) Wait() { w.runningSteps.Wait() }

// Verify checks that the standby catches up, empties the last primary, and deletes the vhost on both sides.
func (w *workload) Verify() bool {
	for _, f := range w.Faults {
		action := model.Action{Side: f.Side, Span: timeline.Span{From: f.From, To: f.To}}
		name := fmt.Sprintf("%v, between=%t", f.Fault, f.Between)
		w.history.Faults = append(w.history.Faults, model.Fault{Action: action, Name: name, ClockShift: f.ClockShift})
	}
	o := w.operator
	ok := o.catchUp()
	if ok && w.LastChange != "" {
		ok = o.execute(ops.Step{Op: w.LastChange}) && w.succeeded(w.Clusters[o.primary].Heal())
	}
	return ok && w.succeeded(w.drain()) && w.succeeded(remote.Remove(w.Clusters[o.primary], 0, "/api/vhosts/"+vhost)) && o.catchUp()
}

// TearDown does nothing, because Verify stops all clients.
func (w *workload) TearDown(bool) {}

func (w *workload) Report(result *search.Result) {
	violations := w.failures
	if w.drained {
		violations = append(violations, model.Check(&w.history)...)
	}
	for _, v := range violations {
		result.Add(v.Property, v.Text)
	}
	result.Messages += len(w.history.Messages)
	if len(result.Violations) > 0 {
		result.Log += fmt.Sprintf("history of %s:\n%s\n", vhost, w.history.Timeline())
	}
}
