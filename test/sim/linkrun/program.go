package linkrun

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/test/sim/linkmodel"
	"warren/test/sim/linkschedule"
	"warren/test/sim/search"
)

// program runs the clients and the operator of one link.
type program struct {
	*world
	linkschedule.Program
	vhost   string
	history linkmodel.History
	failure error // of the set-up or the end, when no fault lasts
	// latest has the end of the latest consumer of each queue. The zero Place stands for the requests.
	latest map[linkschedule.Place]<-chan struct{}
	// gate is the port at which the link reaches a LateDestination, once opened is set.
	gate   int
	opened atomic.Bool
	// unread is the next offset of a destination stream. Only the final consumer uses it.
	unread int64
}

func newProgram(w *world, p linkschedule.Program, number int) *program {
	return &program{
		world: w, Program: p, vhost: fmt.Sprintf("program-%d-vhost", number), gate: firstGate + number,
		latest:  map[linkschedule.Place]<-chan struct{}{},
		history: linkmodel.History{Program: p, Healed: linkmodel.Never},
	}
}

// record gives access to the history.
func (p *program) record(use func(*linkmodel.History)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	use(&p.history)
}

func (p *program) holds(test func(*linkmodel.History) bool) (result bool) {
	p.record(func(h *linkmodel.History) { result = test(h) })
	return result
}

// lastHost returns the node of a side that has last connected for the link, or "".
func (p *program) lastHost(side int) (name string) {
	p.record(func(h *linkmodel.History) {
		for _, c := range h.Connections {
			if c.Side == side {
				name = c.Node
			}
		}
	})
	return name
}

// enqueue returns the work of a step, after which the caller closes done. Requests follow each
// other, and so do the consumers of one queue.
func (p *program) enqueue(s linkschedule.Step, done <-chan struct{}) (work func()) {
	var lane linkschedule.Place
	switch s.Op {
	case linkschedule.Publish:
		return func() { p.publish(s) }
	case linkschedule.Consume:
		lane = linkschedule.Place{Side: s.Side, Queue: s.Queue}
	}
	previous, end := p.latest[lane], p.now()+milliseconds(s.LastsMs)
	p.latest[lane] = done
	return func() {
		if previous != nil {
			<-previous
		}
		if s.Op != linkschedule.Consume {
			_ = p.perform(s, true) // the history has the error
		} else if left := end - p.now(); left > 0 {
			ctx, cancel := context.WithTimeout(context.Background(), left)
			defer cancel()
			p.consume(ctx, lane, s.Node, s.Prefetch, false)
		}
	}
}

// perform sends and records a request.
func (p *program) perform(s linkschedule.Step, scheduled bool) (err error) {
	r := &linkmodel.Request{Span: p.begin(), Step: s, Scheduled: scheduled}
	p.record(func(h *linkmodel.History) { h.Requests = append(h.Requests, r) })
	switch s.Op {
	case linkschedule.Bind:
		err = p.change(s.Side, s.Node, wire.QueueBind{Queue: s.Queue, Exchange: linkschedule.Source, RoutingKey: s.Key})
	case linkschedule.Unbind:
		err = p.change(s.Side, s.Node, wire.QueueUnbind{Queue: s.Queue, Exchange: linkschedule.Source, RoutingKey: s.Key})
	case linkschedule.DeclareQueue:
		err = p.change(s.Side, s.Node, p.declaration(linkschedule.Place{Side: s.Side, Queue: s.Queue})...)
	case linkschedule.DeleteQueue:
		err = p.change(s.Side, s.Node, wire.QueueDelete{Queue: s.Queue, IfEmpty: s.IfEmpty})
	case linkschedule.MoveQueue:
		err = p.control(s.Side, s.Node, "move_queue", s.Queue)
	case linkschedule.OpenDestination:
		p.opened.Store(true)
	default:
		err = p.operate(s)
	}
	p.record(func(h *linkmodel.History) {
		switch {
		case err == nil:
			r.To = p.now()
		case s.IfEmpty && strings.Contains(err.Error(), "PRECONDITION_FAILED"): // it has certainly had no effect
			h.Requests = slices.DeleteFunc(h.Requests, func(other *linkmodel.Request) bool { return other == r })
		default:
			r.Error = err.Error()
		}
	})
	return err
}

// report adds the messages and the violations of the program to a result, and its history if it has any.
func (p *program) report(result *search.Result) {
	p.record(func(h *linkmodel.History) {
		var found []linkmodel.Violation
		if h.Healed != linkmodel.Never {
			found = linkmodel.Check(h)
		}
		if p.failure != nil {
			found = slices.Insert(found, 0, linkmodel.Violation{Property: linkmodel.Progress, Text: p.failure.Error()})
		}
		for _, v := range found {
			result.Violations = append(result.Violations, search.Violation{Property: v.Property, Text: fmt.Sprintf("%s (%s): %s", p.vhost, p.Kind, v.Text)})
		}
		if result.Messages += len(h.Messages); len(found) > 0 {
			result.Log += fmt.Sprintf("history of %s, %+v:\n%s\n", p.vhost, p.Program, h.Timeline())
		}
	})
}
