// Package driver executes the steps of the job workload, and records its history.
package driver

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/management/api"
	"warren/mq"
	"warren/node/settings"
	"warren/test/sim/job/model"
	"warren/test/sim/job/ops"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	"warren/test/sim/timeline"
)

const (
	jobQueue, deadQueue, copyQueue, delayedExchange = "jobs", "dead", "copies", "later"

	retryPause = 500 * time.Millisecond
	// retryTimeout is longer than the faults.
	retryTimeout = 3 * time.Minute
)

// workload implements runner.Workload.
type workload struct {
	*runner.World
	programs  map[int]*program // by program number; programs without steps are omitted
	steps     sync.WaitGroup
	sequencer runner.Sequencer
}

// program is a vhost with its history.
type program struct {
	*runner.World
	vhost string

	mu       sync.Mutex
	history  model.History
	workers  int
	problems []model.Violation
}

// New returns a job workload that runs in world.
func New(world *runner.World) runner.Workload {
	w := &workload{World: world, programs: map[int]*program{}, sequencer: runner.Sequencer{}}
	for _, s := range schedule.StepsOf[*ops.Step](world.Schedule) {
		if w.programs[s.Program] == nil {
			w.programs[s.Program] = &program{World: world, vhost: fmt.Sprint("jobs", s.Program), history: model.History{Program: world.Schedule.Jobs[s.Program]}}
		}
	}

	world.QueueLeader = w.leaderOf
	return w
}

func (w *workload) Configure(int, *settings.Config) {}

func (w *workload) SetUp() bool { return w.runPhase((*program).declare) }

func (w *workload) Start(step schedule.Step) (wait func()) {
	s := *step.(*ops.Step)
	p := w.programs[s.Program]
	return w.sequencer.Start(&w.steps, "", w.Using(step, p.vhost, jobQueue, func() { p.run(s) }))
}

func (p *program) run(s ops.Step) {
	switch s.Op {
	case ops.Work:
		p.work(s, workerPatience)
	case ops.Move:
		from := p.Now()
		_ = p.request(s.Node, http.MethodPost, api.ControlPath, api.Request{Verb: "move_queue", VHost: p.vhost, Args: []string{jobQueue}}, nil)
		p.record(func(h *model.History) { h.Faults = append(h.Faults, timeline.Span{From: from, To: p.Now()}) })
	case ops.Replay:
		_ = p.replay(s.Node) // the last one must succeed
	default:
		_ = p.publish(s) // the history shows which messages are confirmed
	}
}

func (p *program) replay(node int) error {
	order := map[string]any{"since": "1h", "header": keyHeader + "=" + ops.ReplayedKey, "to": copyQueue}
	return p.request(node, http.MethodPost, "/api/warren/queues/"+p.vhost+"/"+jobQueue+"/replay", order, nil)
}

func (w *workload) Wait() { w.steps.Wait() }

func (w *workload) Verify() bool { return w.runPhase((*program).finish) }

func (w *workload) TearDown(verified bool) {
	if verified {
		w.runPhase(func(p *program, node int) error {
			return p.request(node, http.MethodPost, api.ControlPath, api.Request{Verb: "delete_vhost", Args: []string{p.vhost}}, nil)
		})
	}
}

func (w *workload) Report(result *search.Result) {
	for _, i := range slices.Sorted(maps.Keys(w.programs)) {
		p := w.programs[i]
		for _, f := range p.FaultsWithin(0) {
			p.history.Faults = append(p.history.Faults, timeline.Span{From: f.From, To: f.To})
		}

		violations := p.problems
		if len(violations) == 0 {
			violations = model.Check(&p.history)
		}
		for _, v := range violations {
			result.Add(v.Property, p.vhost+": "+v.Text)
		}

		result.Messages += len(p.history.Messages)
		if len(violations) > 0 {
			result.Log += fmt.Sprintf("%s:\n%v\n", p.vhost, &p.history)
		}
	}
}

// runPhase runs a phase in all programs concurrently, each on one member after another until it succeeds.
func (w *workload) runPhase(phase func(p *program, node int) error) bool {
	return runner.All(w.programs, func(p *program) bool {
		err := phase(p, 0)
		for start, node := time.Now(), 1; err != nil && time.Since(start) < retryTimeout; node++ {
			time.Sleep(retryPause)
			err = phase(p, node)
		}

		if err != nil {
			p.problems = append(p.problems, model.Violation{Property: "progress", Text: err.Error()})
		}
		return err == nil
	})
}

func (p *program) record(change func(*model.History)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.history)
}

func (p *program) request(node int, method, path string, body, result any) error {
	return remote.Request(p.Clusters[0], node, method, path, body, result)
}

func (w *workload) leaderOf(program int, _ string) string {
	var q struct{ Leader string }
	if p := w.programs[program]; p != nil { // shrinking may have removed it
		_ = p.request(0, http.MethodGet, "/api/queues/"+p.vhost+"/"+jobQueue, nil, &q) // without an answer, the fault keeps its own node
	}
	return q.Leader
}

func (p *program) declare(node int) error {
	if err := p.request(node, http.MethodPut, "/api/vhosts/"+p.vhost, map[string]any{}, nil); err != nil {
		return err
	}
	all := map[string]any{"configure": ".*", "write": ".*", "read": ".*"}
	if err := p.request(node, http.MethodPut, "/api/permissions/"+p.vhost+"/guest", all, nil); err != nil {
		return err
	}

	arguments := mq.Table{
		{Key: "x-group-header", Value: keyHeader},
		{Key: "x-group-concurrency", Value: int64(p.history.Concurrency)},
		{Key: "x-delayed-retry-type", Value: "all"},
		{Key: "x-delayed-retry-min", Value: int64(ops.RetryMinMs)},
		{Key: "x-delayed-retry-max", Value: int64(5000)},
		{Key: "x-delayed-retry-multiplier", Value: int64(2)},
		{Key: "x-delayed-retry-jitter", Value: int64(20)},
		{Key: "x-consumer-timeout-outcome", Value: "failed"},
		{Key: "x-dead-letter-exchange", Value: ""},
		{Key: "x-dead-letter-routing-key", Value: deadQueue},
	}
	if p.history.HasTimeout {
		arguments = append(arguments, mq.Field{Key: "x-consumer-timeout", Value: int64(ops.TimeoutMs)})
	}
	if p.history.KeepsAcks {
		arguments = append(arguments, mq.Field{Key: "x-keep-acknowledged", Value: "2h"})
	}

	return remote.CallOnce(p.Clusters[0], node, p.vhost,
		wire.QueueDeclare{Queue: copyQueue, Durable: true},
		wire.QueueDeclare{Queue: deadQueue, Durable: true},
		wire.QueueDeclare{Queue: jobQueue, Durable: true, Arguments: arguments},
		wire.ExchangeDeclare{Exchange: delayedExchange, Type: "x-delayed-message", Durable: true, Arguments: mq.Table{{Key: "x-delayed-type", Value: "fanout"}}},
		wire.QueueBind{Queue: jobQueue, Exchange: delayedExchange})
}

// finish ends the schedule, and works until nothing has arrived for longer than any delay.
func (p *program) finish(node int) error {
	if err := p.publish(ops.Step{Op: ops.Cancel, ID: ops.Clock, Node: node}); err != nil {
		return err
	}
	if !p.work(ops.Step{Node: node, Count: jobsMax}, finalPatience) {
		return errors.New("the last worker has not become idle")
	}
	if err := p.readAll(node, deadQueue, p.recordDeath); err != nil || !p.history.KeepsAcks {
		return err
	}

	if err := p.replay(node); err != nil {
		return err
	}
	return p.readAll(node, copyQueue, func(h *model.History, m *model.Message, _ mq.Table) { h.Copies = append(h.Copies, m) })
}
