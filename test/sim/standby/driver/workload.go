// Package driver executes the steps of the standby workload on two simulated clusters, and records their history.
package driver

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/management/api"
	"warren/node/settings"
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
	sites    [2]site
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

func (w *workload) Configure(_ int, cfg *settings.Config) {
	host, _, _ := strings.Cut(cfg.AMQPListen, ":")
	cfg.MQTT.Listen = fmt.Sprint(host, ":", mqttPort)
}

// SetUp creates the feed's user and the program's queues on side 0.
func (w *workload) SetUp() bool {
	w.operator = newOperator(w)
	w.history.RetainedBytes = w.RetainedBytes
	for side, c := range w.Clusters {
		w.admitClients(side)
		c.ForbidInLog(feedPassword)
		if w.LatencyMs > 0 {
			c.Impair(w.Clusters[1-side], network.Impairment{Latency: runner.Milliseconds(w.LatencyMs)})
		}
	}
	return w.succeeded(w.define(0, 0))
}

// Start starts a step. Changes of role run one at a time, and everything else concurrently.
func (w *workload) Start(step schedule.Step) (wait func()) {
	s := *step.(*ops.Step)
	start := func(key string, work func()) (wait func()) {
		return w.sequencer.Start(&w.runningSteps, key, w.Using(step, vhost, s.Queue, work))
	}
	execute, isConcurrent := map[ops.Op]func(ops.Step){
		ops.Publish:     w.publish,
		ops.Consume:     w.consume,
		ops.Recreate:    w.recreate,
		ops.Retain:      w.retain,
		ops.Subscribe:   w.changeSubscription,
		ops.Unsubscribe: w.changeSubscription,
		ops.MoveQueue:   w.moveQueue,
		ops.ChangeQueue: w.changeQueue,
	}[s.Op]
	if isConcurrent {
		return start("", func() { execute(s) })
	}
	return start("operator", func() { w.operator.execute(s) })
}

// moveQueue asks both sides for the move. Whether they make it or not, it must have no effect on the messages.
func (w *workload) moveQueue(step ops.Step) {
	time.Sleep(runner.Milliseconds(step.DueMs))
	w.record(func(h *model.History) { h.Moved = append(h.Moved, step.Queue) })
	request := api.Request{Verb: "move_queue", Args: []string{step.Queue}, VHost: vhost}
	for _, side := range []int{step.Side, 1 - step.Side} {
		_ = remote.Request(w.Clusters[side], step.Node, http.MethodPost, api.ControlPath, request, nil)
	}
}

// changeQueue asks both sides for the change. Whether they make it or not, it must have no effect on the messages.
func (w *workload) changeQueue(step ops.Step) {
	body := map[string]any{"set": map[string]int{"x-max-priority": step.Count}}
	for _, side := range []int{step.Side, 1 - step.Side} {
		_ = remote.Request(w.Clusters[side], step.Node, http.MethodPost, "/api/warren/queues/"+vhost+"/"+step.Queue+"/change", body, nil)
	}
}

func (w *workload) Wait() { w.runningSteps.Wait() }

// Verify checks that the standby catches up, empties the last primary, and deletes the vhost on both sides.
func (w *workload) Verify() bool {
	for _, f := range w.Faults {
		span := timeline.Span{From: f.From, To: f.To}
		w.history.Faults = append(w.history.Faults, model.Fault{Span: span, Side: f.Side, Between: f.Between, Name: fmt.Sprint(f.Fault)})
	}
	w.history.Clocks = w.Clocks
	o := w.operator
	var stranded []byte
	if w.LastChange == "" {
		stranded = o.backUpFormerPrimary()
	}
	ok := o.catchUp()
	if ok && w.LastChange != "" {
		ok = o.execute(ops.Step{Op: w.LastChange}) && w.succeeded(w.Clusters[o.primary].Heal())
	}
	return ok && w.succeeded(w.drain(stranded)) && w.succeeded(remote.Remove(w.Clusters[o.primary], 0, "/api/vhosts/"+vhost)) && o.catchUp()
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
