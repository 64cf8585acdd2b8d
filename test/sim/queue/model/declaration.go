package model

import (
	"cmp"
	"maps"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// A register cannot tell the declaration of a queue that operators change: the result of a change depends on the value
// before it, and a successful queue.declare may repeat a former declaration. For such a queue, the model tries every
// order in which the concurrent operations can take effect.

// declaration is a declaration that a queue may have during a span.
type declaration struct {
	version
	// creator is the declaration with which that queue was created.
	creator *ops.Step
}

// queueState is one possible state of a queue. It is zero if the queue does not exist.
type queueState struct {
	value, creator *ops.Step
	// accepted has a bit for the current declaration and each former one; see declarationSearch.bitOf.
	accepted uint64
	// isHalfway is set if a change has made the queue durable, and has yet to change its arguments.
	isHalfway bool
}

// candidate is a state, with a bit for each running operation that is certain and has taken effect.
type candidate struct {
	queueState
	applied uint64
}

// operation is a write of a queue's register, a change or the end of one.
type operation struct {
	write
	bit uint64 // in candidate.applied, while it runs
	// makesDurable marks the first step of a change with Durable. The second one changes the arguments.
	makesDurable bool
}

// period is a span in which no operation begins or ends.
type period struct {
	span
	candidates []candidate
}

// declarationSearch finds the possible states of one queue.
type declarationSearch struct {
	*model
	declared   []string // the Compared values of the clients' declarations
	candidates []candidate
	running    []*operation
	periods    []period
	// unexplained lists the requests that have succeeded, although no state permits that.
	unexplained []*history.Request
}

// indexDeclarations finds the declarations of all queues. The registers in writes may have more deletions than m.queues.
func (m *model) indexDeclarations(writes map[string]register) {
	m.declarations, m.searches = map[string][]declaration{}, map[string]*declarationSearch{}
	for name, reg := range m.queues {
		if len(m.changes[name]) == 0 && !hasEquivalentVariants(reg) {
			m.declarations[name] = declarationsOf(reg)
			continue
		}
		m.searches[name] = m.searchDeclarations(name, writes[name])
		m.declarations[name] = m.searches[name].declarations()
	}
}

// hasEquivalentVariants reports whether a queue has accepted declarations whose arguments differ only in what is not
// compared. Clients send them after a change that has failed.
func hasEquivalentVariants(reg register) bool {
	declarations := declarationsOf(reg)
	for i, a := range declarations {
		for _, b := range declarations[:i] {
			if a.value != b.value && a.value.Compared() == b.value.Compared() && !maps.Equal(a.value.Args, b.value.Args) {
				return true
			}
		}
	}
	return false
}

// declarationsOf returns the declarations of an object that never changes.
func declarationsOf(reg register) (declarations []declaration) {
	for _, v := range reg.versions() {
		if v.value != nil {
			declarations = append(declarations, declaration{v, v.value})
		}
	}
	return declarations
}

// mayBeDeclared reports whether a queue may have a declaration that passes test at some time in a span.
func (m *model) mayBeDeclared(queue string, during span, test func(*ops.Step) bool) bool {
	if m.searches[queue] == nil {
		return m.queues[queue].mayMatch(during, test)
	}
	return slices.ContainsFunc(m.declarations[queue], func(d declaration) bool { return d.Overlaps(during) && test(d.value) })
}

// creatorsOf returns the declarations that may have created the queue or exchange of a stay.
func (m *model) creatorsOf(s *stay) (creators []*ops.Step) {
	if m.searches[s.name] == nil {
		return m.registerOf(s).possibleValues(s.arrival)
	}
	for _, d := range m.declarations[s.name] {
		if d.Overlaps(s.arrival) {
			creators = append(creators, d.creator)
		}
	}
	return creators
}

func (m *model) searchDeclarations(queue string, writes register) *declarationSearch {
	s := &declarationSearch{model: m, candidates: []candidate{{}}}
	for _, r := range m.Requests {
		if r.Op == ops.DeclareQueue && r.Queue == queue && !slices.Contains(s.declared, r.Compared()) {
			s.declared = append(s.declared, r.Compared())
		}
	}

	type event struct {
		at timestamp
		*operation
		isEnd bool
	}
	var starts, ends []event
	for _, o := range operationsOf(slices.Concat(writes, m.changes[queue])) {
		starts, ends = append(starts, event{o.From, o, false}), append(ends, event{o.To, o, true})
	}
	events := append(starts, ends...)
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })

	from := -never
	for _, e := range events {
		s.periods, from = append(s.periods, period{span{From: from, To: e.at}, s.candidates}), e.at
		if e.isEnd {
			s.end(e.operation)
		} else {
			s.begin(e.operation)
		}
	}
	s.periods = append(s.periods, period{since(from), s.candidates})
	return s
}

func operationsOf(writes register) (operations []*operation) {
	for _, w := range writes {
		if w.value != nil && w.value.Durable {
			operations = append(operations, &operation{write: w, makesDurable: true})
		}
		operations = append(operations, &operation{write: w})
	}
	return operations
}

// bitOf returns the bit of a declaration in queueState.accepted, or 0 if no client sends an equivalent one.
func (s *declarationSearch) bitOf(value *ops.Step) uint64 {
	at := slices.Index(s.declared, value.Compared())
	if at < 0 {
		return 0
	}
	return 1 << at
}

// begin adds the candidates that the running operations can lead to, now that they include o.
func (s *declarationSearch) begin(o *operation) {
	if o.certain {
		used := uint64(0)
		for _, other := range s.running {
			used |= other.bit
		}
		o.bit = ^used & (used + 1) // the lowest free bit
	}
	s.running = append(s.running, o)

	var reached candidateSet
	reached.add(s.candidates...)
	for i := 0; i < len(reached.list); i++ {
		c := reached.list[i]
		for _, o := range s.running {
			if c.applied&o.bit != 0 {
				continue
			}
			for _, next := range s.apply(o, c.queueState) {
				reached.add(candidate{next, c.applied | o.bit})
			}
		}
	}
	s.candidates = reached.list
}

// end removes the candidates in which a certain operation has not taken effect.
func (s *declarationSearch) end(o *operation) {
	s.running = slices.DeleteFunc(s.running, func(other *operation) bool { return other == o })

	var kept candidateSet
	for _, c := range s.candidates {
		if c.applied&o.bit == o.bit {
			kept.add(candidate{c.queueState, c.applied &^ o.bit})
		}
	}
	if len(kept.list) > 0 {
		s.candidates = kept.list
		return
	}

	// An implicit deletion that is not known yet may explain a declaration, so the search continues with a new queue.
	s.unexplained = append(s.unexplained, o.request)
	if o.request.Op == ops.DeclareQueue {
		for _, c := range s.candidates {
			kept.add(c, candidate{s.created(o.value), c.applied})
		}
		s.candidates = kept.list
	}
}

func (s *declarationSearch) created(value *ops.Step) queueState {
	return queueState{value: value, creator: value, accepted: s.bitOf(value)}
}

// apply returns the states after an operation. There are none if it cannot succeed in q.
func (s *declarationSearch) apply(o *operation, q queueState) []queueState {
	var op ops.Op
	if o.request != nil {
		op = o.request.Op
	}

	switch {
	case o.value == nil && o.withNode && q.value != nil && !isInMemory(q.value):
		return nil
	case o.value == nil:
		return []queueState{{}}
	case op == ops.ChangeQueue || op == ops.FinishChange:
		return s.change(o, q)
	case q.value == nil && op == ops.Restore:
		return slices.DeleteFunc(s.statesDuring(o.request.Source.Span), func(saved queueState) bool { return saved.value == nil || isInMemory(saved.value) })
	case q.value == nil:
		return []queueState{s.created(o.value)}
	case op == ops.DeclareQueue && q.accepted&s.bitOf(o.value) == 0:
		return nil
	}
	return []queueState{q}
}

func (s *declarationSearch) change(o *operation, q queueState) []queueState {
	command := o.value
	if q.value == nil {
		return nil
	}
	if command.Op == ops.FinishChange {
		q.accepted = s.bitOf(q.value)
		return []queueState{q}
	}

	changed, ok := q.value.Changed(*command)
	switch {
	case !ok:
		return nil
	case o.makesDurable && !q.value.Transient:
		return []queueState{q}
	case o.makesDurable:
		changed.Args = q.value.Args
		halfway := s.withDeclaration(q, changed)
		halfway.isHalfway = true
		return []queueState{halfway}
	case command.Durable && q.value.Transient:
		return nil
	case command.Durable && q.isHalfway: // no program has used that declaration, so the queue need not keep it
		skipped := q
		skipped.accepted &^= s.bitOf(q.value)
		return []queueState{s.withDeclaration(q, changed), s.withDeclaration(skipped, changed)}
	}
	return []queueState{s.withDeclaration(q, changed)}
}

func (s *declarationSearch) withDeclaration(q queueState, declaration ops.Step) queueState {
	value := s.internStep(declaration)
	q.value, q.isHalfway = value, q.isHalfway && value == q.value
	q.accepted |= s.bitOf(value)
	return q
}

// statesDuring returns the states that the queue may have at some time in a span.
func (s *declarationSearch) statesDuring(during span) (states []queueState) {
	for _, p := range s.periods {
		if !p.Overlaps(during) {
			continue
		}
		for _, c := range p.candidates {
			if !slices.Contains(states, c.queueState) {
				states = append(states, c.queueState)
			}
		}
	}
	return states
}

// declarations joins the consecutive periods in which the queue may have one declaration.
func (s *declarationSearch) declarations() (declarations []declaration) {
	for _, p := range s.periods {
		for _, c := range p.candidates {
			continues := func(d declaration) bool { return d.value == c.value && d.creator == c.creator && d.To >= p.From }
			if at := slices.IndexFunc(declarations, continues); at >= 0 {
				declarations[at].To = p.To
			} else if c.value != nil {
				declarations = append(declarations, declaration{version{p.span, c.value}, c.creator})
			}
		}
	}
	return declarations
}

// candidateSet keeps its candidates in the order of their addition.
type candidateSet struct {
	list []candidate
	has  map[candidate]bool
}

func (set *candidateSet) add(candidates ...candidate) {
	if set.has == nil {
		set.has = map[candidate]bool{}
	}
	for _, c := range candidates {
		if !set.has[c] {
			set.has[c], set.list = true, append(set.list, c)
		}
	}
}
