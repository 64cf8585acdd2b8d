package driver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/test/sim/link/model"
	"warren/test/sim/link/ops"
	"warren/test/sim/runner"
	"warren/test/sim/search"
)

// program executes the client and operator steps of one link, and records their history.
type program struct {
	*workload
	ops.Program
	vhost     string
	history   model.History
	phaseErr  error // error of the set-up or verification phase
	sequencer runner.Sequencer
	// latePort is the destination port that the link dials if Program.LateDestination is set. Connections to
	// it are refused until latePortOpen is set.
	latePort     int
	latePortOpen atomic.Bool
	// nextOffset is the next offset to read from a destination stream. Only the consumer of the final drain
	// uses it.
	nextOffset int64
}

func newProgram(w *workload, p ops.Program, number int) *program {
	return &program{
		workload: w, Program: p, vhost: fmt.Sprintf("program-%d-vhost", number), latePort: firstLatePort + number,
		sequencer: runner.Sequencer{},
		history:   model.History{Program: p, HealedAt: model.Never},
	}
}

// withHistory calls f with the history locked.
func (p *program) withHistory(f func(*model.History)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.history)
}

func (p *program) historySatisfies(predicate func(*model.History) bool) (result bool) {
	p.withHistory(func(h *model.History) { result = predicate(h) })
	return result
}

// lastLinkNode returns the name of the node on the given side that most recently opened a connection for the
// link, or "".
func (p *program) lastLinkNode(side int) (name string) {
	p.withHistory(func(h *model.History) {
		for _, c := range h.Connections {
			if c.Side == side {
				name = c.Node
			}
		}
	})
	return name
}

// startStep starts a step in the background. Publishers run concurrently. Operator requests run one at a
// time, and so do the consumers of each queue.
func (p *program) startStep(s ops.Step) (wait func()) {
	start := func(key string, work func()) (wait func()) {
		return p.sequencer.Start(&p.runningSteps, key, p.Using(&s, p.vhost, "", work))
	}
	switch s.Op {
	case ops.Publish:
		return start("", func() { p.publish(s) })
	case ops.Consume:
		q, end := ops.Place{Side: s.Side, Queue: s.Queue}, p.Now()+runner.Milliseconds(s.LastsMs)
		return start(q.String(), func() {
			if remaining := end - p.Now(); remaining > 0 {
				ctx, cancel := context.WithTimeout(context.Background(), remaining)
				defer cancel()
				p.consume(ctx, q, s.Node, s.Prefetch, false)
			}
		})
	}
	return start("operator", func() {
		_ = p.executeRequest(s, true) // the history records the error
	})
}

// executeRequest executes a step that changes the link, a binding or a queue, and records it in the history.
// scheduled is false for requests made during set-up and verification.
func (p *program) executeRequest(s ops.Step, scheduled bool) (err error) {
	r := &model.Request{Span: p.beginSpan(), Step: s, Scheduled: scheduled}
	p.withHistory(func(h *model.History) { h.Requests = append(h.Requests, r) })
	switch s.Op {
	case ops.Bind:
		err = p.callMethods(s.Side, s.Node, wire.QueueBind{Queue: s.Queue, Exchange: ops.Source, RoutingKey: s.Key})
	case ops.Unbind:
		err = p.callMethods(s.Side, s.Node, wire.QueueUnbind{Queue: s.Queue, Exchange: ops.Source, RoutingKey: s.Key})
	case ops.DeclareQueue:
		err = p.callMethods(s.Side, s.Node, p.declareMethods(ops.Place{Side: s.Side, Queue: s.Queue})...)
	case ops.DeleteQueue:
		err = p.callMethods(s.Side, s.Node, wire.QueueDelete{Queue: s.Queue, IfEmpty: s.IfEmpty})
	case ops.MoveQueue:
		err = p.runCtl(s.Side, s.Node, "move_queue", s.Queue)
	case ops.OpenDestination:
		p.latePortOpen.Store(true)
	default:
		err = p.changeLink(s)
	}
	p.withHistory(func(h *model.History) {
		switch {
		case err == nil:
			r.To = p.Now()
		case s.IfEmpty && strings.Contains(err.Error(), "PRECONDITION_FAILED"): // a refused deletion has no effect, so it is not recorded
			h.Requests = slices.DeleteFunc(h.Requests, func(other *model.Request) bool { return other == r })
		default:
			r.Error = err.Error()
		}
	})
	return err
}

// report adds the program's message count and violations to a result. If there are violations, it also adds
// the history.
func (p *program) report(result *search.Result) {
	p.withHistory(func(h *model.History) {
		var violations []model.Violation
		if h.HealedAt != model.Never {
			violations = model.Check(h)
		}
		if p.phaseErr != nil {
			violations = slices.Insert(violations, 0, model.Violation{Property: model.Progress, Text: p.phaseErr.Error()})
		}
		for _, v := range violations {
			result.Add(v.Property, fmt.Sprintf("%s (%s): %s", p.vhost, p.Kind, v.Text))
		}
		result.Messages += len(h.Messages)
		if len(violations) > 0 {
			result.Log += fmt.Sprintf("history of %s, %+v:\n%s\n", p.vhost, p.Program, h.Timeline())
		}
	})
}
