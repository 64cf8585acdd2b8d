package model

import (
	"fmt"
	"maps"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkChanges checks the responses to changes and redeclarations, and the declaration that a changed queue reports. The
// other checks see a change as a new setting, which is in effect on all nodes once its command has returned.
func (m *model) checkChanges() {
	for _, queue := range sortedKeys(m.searches) {
		for _, r := range m.searches[queue].unexplained {
			m.addViolation(Obligation, "%s at %v succeeded, although no possible declaration of %s permits that", r.Op, r.From, queue)
		}
	}

	for _, r := range m.Requests {
		s := m.searches[r.Queue]
		switch {
		case r.Op == ops.DeclareQueue && s != nil && r.IsInequivalent():
			m.checkRefusedDeclaration(r, s)
		case r.Op == ops.ChangeQueue && r.Outcome != history.Done:
			m.checkFailedChange(r)
		}
	}

	for _, d := range m.Depths {
		if m.searches[d.Queue] != nil && !m.mayBeDeclared(d.Queue, d.Span, func(q *ops.Step) bool { return reports(d, q) }) {
			m.addViolation(Obligation, "%s reported durable=%v and the arguments %v at %v, which no order of its changes explains", d.Queue, d.Durable, d.Arguments, d.From)
		}
	}
}

// checkRefusedDeclaration checks that a queue refuses neither its declaration, nor a former one before the change is
// finished.
func (m *model) checkRefusedDeclaration(r *history.Request, s *declarationSearch) {
	bit := s.bitOf(&r.Step)
	mayRefuse := func(q queueState) bool { return q.value != nil && q.accepted&bit == 0 }
	if !slices.ContainsFunc(s.statesDuring(r.Span), mayRefuse) {
		m.addViolation(Obligation, "%s refused a current or former declaration at %v: %s", r.Queue, r.From, r.Error)
	}
}

// checkFailedChange checks that a healthy cluster makes a valid change, unless another command is moving the queue.
func (m *model) checkFailedChange(r *history.Request) {
	mayBeInvalid := m.mayBeDeclared(r.Queue, r.Span, func(q *ops.Step) bool {
		_, ok := q.Changed(r.Step)
		return !ok
	})
	meetsMove := slices.ContainsFunc(m.movesDuring(r.Span), func(other *history.Request) bool { return other != r && other.Queue == r.Queue })
	if mayBeInvalid || meetsMove || !m.isSameQueue(r.Queue, r.Span) || !m.faults.undisturbed(r.Span) {
		return
	}
	m.addViolation(Progress, "the change of %s at %v failed without a cause: %s", r.Queue, r.From, r.Error)
}

// reports reports whether the HTTP API has shown a declaration. It may add the default type.
func reports(d history.Depth, q *ops.Step) bool {
	withoutType := func(args ops.Table) string {
		args = maps.Clone(args)
		delete(args, "x-queue-type")
		return fmt.Sprint(args)
	}
	return d.Durable != isInMemory(q) && withoutType(d.Arguments) == withoutType(q.Args)
}

// movesDuring returns the requests that may have taken a queue to another group during a span.
func (m *model) movesDuring(during span) []*history.Request {
	return slices.DeleteFunc(m.requestsDuring(during, ops.MoveQueue, ops.ChangeQueue), func(r *history.Request) bool { return !r.MovesQueue() })
}
