package model

import (
	"fmt"
	"maps"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// topology holds the registers of the vhost and of the restricted user.
type topology struct {
	queues, exchanges, policies, topicPermissions map[string]register
	bindings                                      map[binding]register
	password, tag, permissions                    register
	internedSteps                                 map[string]*ops.Step // equal steps share a pointer

	// A queue's register tells whether it exists. Its declarations also follow its changes; see declaration.go.
	changes      map[string]register // the value of each write is the command
	declarations map[string][]declaration
	searches     map[string]*declarationSearch // of the queues that have changes
}

type binding struct{ source, queue, exchange, key, args string }

func bindingOf(s *ops.Step) binding {
	return binding{s.Exchange, s.ToQueue, s.ToExchange, s.Key, fmt.Sprint(s.Args)}
}

func (m *model) buildTopology() {
	m.topology = topology{
		queues: map[string]register{}, exchanges: map[string]register{}, policies: map[string]register{},
		topicPermissions: map[string]register{}, bindings: map[binding]register{}, internedSteps: map[string]*ops.Step{},
		changes: map[string]register{},
	}
	var vhostDeletions, userDeletions register
	for _, r := range m.Requests {
		switch w := m.writeOf(r); {
		case r.Outcome == history.Refused:
		case r.Op == ops.DeleteVHost:
			vhostDeletions = append(vhostDeletions, w)
		case r.Op == ops.DeleteUser:
			userDeletions = append(userDeletions, w)
		case r.Op == ops.Restore:
			m.applyRestore(r, w)
		case r.Op == ops.Import:
			for _, declaration := range r.Declarations() {
				m.applyRequest(&history.Request{Step: declaration}, w)
			}
		default:
			m.applyRequest(r, w)
		}
	}
	for _, registers := range []map[string]register{m.queues, m.exchanges, m.policies, m.topicPermissions} {
		for name := range registers {
			registers[name] = append(registers[name], vhostDeletions...)
		}
	}
	m.password, m.tag = append(m.password, userDeletions...), append(m.tag, userDeletions...)
	m.permissions = slices.Concat(m.permissions, userDeletions, vhostDeletions)
	for name := range m.topicPermissions {
		m.topicPermissions[name] = append(m.topicPermissions[name], userDeletions...)
	}
	m.addSelectorReplacements()
	m.addImplicitDeletions()
	for b := range m.bindings {
		m.bindings[b] = slices.Concat(m.bindings[b], m.exchanges[b.source].deletions(), m.exchanges[b.exchange].deletions(), m.queues[b.queue].deletions())
	}
}

// addSelectorReplacements makes each binding with a JMS selector delete those that differ only in their selectors.
func (m *model) addSelectorReplacements() {
	deletions := map[binding]register{}
	for b, reg := range m.bindings {
		for _, w := range reg {
			if w.value == nil || w.value.Args["rjms_erlang_selector"] == nil {
				continue
			}
			w.value = nil
			for other := range m.bindings {
				if other != b && other == (binding{b.source, b.queue, b.exchange, b.key, other.args}) {
					deletions[other] = append(deletions[other], w)
				}
			}
		}
	}
	for b, reg := range deletions {
		m.bindings[b] = append(m.bindings[b], reg...)
	}
}

// writeOf returns the register write for a request. Its value is nil, which means a deletion, unless the
// caller sets it.
func (m *model) writeOf(r *history.Request) write {
	w := write{span: m.faults.effectSpan(r.Span, r.Outcome), ifEmpty: r.IfEmpty, request: r}
	w.certain = r.Outcome == history.Done && !m.faults.mayBeRolledBack(r.To)
	if r.Channel != nil {
		w.connection = r.Channel.Connection
	}
	return w
}

func (m *model) applyRequest(r *history.Request, w write) {
	switch r.Op {
	case ops.DeclareQueue, ops.ChangeQueue, ops.FinishChange, ops.DeclareExchange, ops.Bind, ops.SetPolicy, ops.SetOperatorPolicy,
		ops.AddUser, ops.ChangePassword, ops.SetUserTags, ops.SetPermissions, ops.SetTopicPermissions:
		w.value = m.internStep(r.Step)
	}
	switch r.Op {
	case ops.DeclareQueue, ops.DeleteQueue, ops.ForceDeleteQueue:
		m.queues[r.Queue] = append(m.queues[r.Queue], w)
	case ops.ChangeQueue, ops.FinishChange:
		m.changes[r.Queue] = append(m.changes[r.Queue], w)
	case ops.DeclareExchange, ops.DeleteExchange:
		m.exchanges[r.Exchange] = append(m.exchanges[r.Exchange], w)
	case ops.Bind, ops.Unbind:
		b := bindingOf(&r.Step)
		m.bindings[b] = append(m.bindings[b], w)
	case ops.SetPolicy, ops.ClearPolicy, ops.SetOperatorPolicy, ops.ClearOperatorPolicy:
		m.policies[r.Name] = append(m.policies[r.Name], w)
	case ops.AddUser, ops.ChangePassword, ops.ClearPassword:
		m.password = append(m.password, w)
	case ops.SetUserTags:
		m.tag = append(m.tag, w)
	case ops.SetPermissions, ops.ClearPermissions:
		m.permissions = append(m.permissions, w)
	case ops.SetTopicPermissions:
		m.topicPermissions[r.Exchange] = append(m.topicPermissions[r.Exchange], w)
	case ops.ClearTopicPermissions:
		for _, other := range m.Requests {
			if other.Op == ops.SetTopicPermissions {
				m.topicPermissions[other.Exchange] = append(m.topicPermissions[other.Exchange], w)
			}
		}
	}
}

func (m *model) internStep(s ops.Step) *ops.Step {
	s.PauseMs, s.Async, s.AfterChange, s.Client = 0, false, false, 0
	key := fmt.Sprint(s)
	if m.internedSteps[key] == nil {
		m.internedSteps[key] = &s
	}
	return m.internedSteps[key]
}

// applyRestore adds a possible write for each object that may have existed during the backup.
func (m *model) applyRestore(r *history.Request, w write) {
	w.certain = false
	withRestored := func(reg register) register {
		for _, w.value = range reg.possibleValues(r.Source.Span) {
			if w.value != nil && (!isInMemory(w.value) || m.mayBeMadeDurable(w.value.Queue)) {
				reg = append(reg, w)
			}
		}
		return reg
	}
	for name, reg := range m.queues {
		if r.Queue == "" || r.Queue == name {
			m.queues[name] = withRestored(reg)
		}
	}
	for b, reg := range m.bindings {
		if r.Queue == "" || r.Queue == b.queue {
			m.bindings[b] = withRestored(reg)
		}
	}
	for name, reg := range m.exchanges {
		m.exchanges[name] = withRestored(reg)
	}
	if r.Queue == "" {
		for _, registers := range []map[string]register{m.policies, m.topicPermissions} {
			for name, reg := range registers {
				registers[name] = withRestored(reg)
			}
		}
		m.permissions = withRestored(m.permissions)
	}
}

func (m *model) mayBeMadeDurable(queue string) bool {
	return slices.ContainsFunc(m.changes[queue], func(w write) bool { return w.value.Durable })
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
