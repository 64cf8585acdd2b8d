package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/queuearg"
)

// RabbitMQ's apply-to values. All queues share one engine, so a queue's kind is its declared x-queue-type.
const (
	ApplyToAll       = "all"
	ApplyToQueues    = "queues"
	ApplyToClassic   = "classic_queues"
	ApplyToQuorum    = "quorum_queues"
	ApplyToStreams   = "streams"
	ApplyToExchanges = "exchanges"
)

// Policy adds arguments to the queues and exchanges of a vhost whose names match. Only one matching policy
// applies: the one with the highest priority, with ties broken by name. One operator policy, chosen in the
// same way, may apply in addition.
type Policy struct {
	VHost, Name string
	Operator    bool
	Pattern     string // a regular expression, validated by the proposer
	ApplyTo     string
	Priority    int64
	Definition  mq.Table // sorted by key; keys are without "x-"
	Given       mq.Table // the original form of Definition's values; see WithGiven

	// pattern is the compiled Pattern. It is not serialized.
	pattern *Pattern
	// These flags are derived from Definition by Compile.
	hasQueueOnlyKeys, hasStreamOnlyKeys bool
}

func (p *Policy) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, p.VHost)
	dst = fields.AppendString(dst, p.Name)
	dst = appendFlags(dst, p.Operator)
	dst = fields.AppendString(dst, p.Pattern)
	dst = fields.AppendString(dst, p.ApplyTo)
	dst = binary.AppendVarint(dst, p.Priority)
	if len(p.Given) > 0 { // sorted, to match the snapshot of a build that treats the annotation as a plain key
		return appendTable(dst, sortedArgs(WithGiven(p.Definition, p.Given)))
	}
	return appendTable(dst, p.Definition)
}

func (d *decoder) policy() *Policy {
	p := &Policy{VHost: d.Text(), Name: d.Text()}
	d.flags(&p.Operator)
	p.Pattern, p.ApplyTo = d.Text(), d.Text()
	p.Priority = d.Int()
	p.Definition, p.Given = CutGiven(sortedArgs(d.table()))
	return p
}

func policyPrefix(vhost string, operator bool) []byte {
	return appendFlags(fields.AppendString(nil, vhost), operator)
}

func policyKey(vhost string, operator bool, name string) []byte {
	return append(policyPrefix(vhost, operator), name...)
}

func (s *State) policySet(op PolicySet) Result {
	if err := checkName("policy", op.Name); err != nil {
		return errResult(err)
	}
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(NoVHost(op.VHost))
	}
	p := op.Policy
	old, existed := s.policies.get(policyKey(p.VHost, p.Operator, p.Name))
	if existed && bytes.Equal(old.appendTo(nil), p.appendTo(nil)) {
		return Result{Value: false}
	}
	s.putPolicy(&p)
	s.replacePolicy(old, &p)
	return Result{Value: !existed}
}

func (s *State) policyClear(op PolicyClear) Result {
	key := policyKey(op.VHost, op.Operator, op.Name)
	old, ok := s.policies.get(key)
	if !ok {
		return Result{Value: false}
	}
	s.policies.delete(key)
	s.updateRanking(old, nil)
	s.replacePolicy(old, nil)
	return Result{Value: true}
}

// Compile prepares a policy for AppliesToKind and Matches. After an error, the policy matches nothing.
func (p *Policy) Compile() (err error) {
	p.hasQueueOnlyKeys, p.hasStreamOnlyKeys = false, false
	for _, f := range p.Definition {
		row := queuearg.PolicyKey(f.Key)
		p.hasQueueOnlyKeys = p.hasQueueOnlyKeys || row.Streams == queuearg.QueuesOnly
		p.hasStreamOnlyKeys = p.hasStreamOnlyKeys || row.Support == queuearg.StreamsOnly
	}
	p.pattern, err = CompilePattern(p.Pattern)
	return err
}

func (s *State) putPolicy(p *Policy) {
	_ = p.Compile() // the proposer has checked the pattern
	key := policyKey(p.VHost, p.Operator, p.Name)
	old, _ := s.policies.get(key)
	s.policies.put(key, p)
	s.updateRanking(old, p)
}

// policyRanking holds the policies of one vhost in matching order. The slices are immutable.
type policyRanking struct{ regular, operator []*Policy }

func (ps *policyRanking) list(operator bool) *[]*Policy {
	if operator {
		return &ps.operator
	}
	return &ps.regular
}

// outranks reports whether p takes precedence over other.
func (p *Policy) outranks(other *Policy) bool {
	if p.Priority != other.Priority {
		return p.Priority > other.Priority
	}
	return p.Name < other.Name
}

// updateRanking replaces old with next in their vhost's ranking. Either may be nil.
func (s *State) updateRanking(old, next *Policy) {
	p := cmp.Or(next, old)
	ranking, _ := s.rankedPolicies.get([]byte(p.VHost))
	list := ranking.list(p.Operator)
	updated := make([]*Policy, 0, len(*list)+1)
	for _, other := range *list {
		if next != nil && next.outranks(other) {
			updated, next = append(updated, next), nil
		}
		if other != old {
			updated = append(updated, other)
		}
	}
	if next != nil {
		updated = append(updated, next)
	}
	*list = updated
	s.rankedPolicies.put([]byte(p.VHost), ranking)
}

func (s *State) policiesOf(vhost string) policyRanking {
	ps, _ := s.rankedPolicies.get([]byte(vhost))
	return ps
}

// KindOf returns the apply-to value for the queue type that args declare.
func KindOf(args mq.Table) string {
	switch v, _ := args.String("x-queue-type"); v {
	case "quorum":
		return ApplyToQuorum
	case "stream":
		return ApplyToStreams
	}
	return ApplyToClassic
}

// AppliesToKind reports whether the policy is for a kind of queue, or for ApplyToExchanges. As in RabbitMQ, a
// policy with a queue-only key does not apply to streams, and vice versa.
func (p *Policy) AppliesToKind(kind string) bool {
	if kind == ApplyToStreams && p.hasQueueOnlyKeys || (kind == ApplyToClassic || kind == ApplyToQuorum) && p.hasStreamOnlyKeys {
		return false
	}
	return p.ApplyTo == kind || p.ApplyTo == ApplyToAll || p.ApplyTo == ApplyToQueues && kind != ApplyToExchanges
}

// Matches reports whether the policy matches a queue or an exchange, regardless of other policies.
func (p *Policy) Matches(kind, name string) bool {
	return p.AppliesToKind(kind) && p.pattern.MatchString(name)
}

func firstMatch(ps []*Policy, kind, name string) *Policy {
	for _, p := range ps {
		if p.Matches(kind, name) {
			return p
		}
	}
	return nil
}

// match returns the policies that apply to a queue or an exchange.
func (ps policyRanking) match(kind, name string) appliedPolicies {
	return appliedPolicies{firstMatch(ps.regular, kind, name), firstMatch(ps.operator, kind, name)}
}

// applyPolicies recomputes the policies of every queue and exchange in a vhost. The result is cached in their
// records, so a publish needs no search. It is not serialized, but recomputed on restore, so replicas cannot
// differ in it and snapshots that predate policies stay valid.
func (s *State) applyPolicies(vhost string) {
	ps := s.policiesOf(vhost)
	s.reassignPolicies(vhost, func(_ appliedPolicies, kind, name string) appliedPolicies { return ps.match(kind, name) })
}

// replacePolicy has the same effect as applyPolicies, after one policy has changed from old to next; either
// may be nil. It is faster, because only the objects to which old applied are matched against all policies.
func (s *State) replacePolicy(old, next *Policy) {
	p := cmp.Or(next, old)
	ranking := s.policiesOf(p.VHost)
	ps := *ranking.list(p.Operator)
	s.reassignPolicies(p.VHost, func(a appliedPolicies, kind, name string) appliedPolicies {
		current := &a.policy
		if p.Operator {
			current = &a.operator
		}
		switch wasApplied := *current != nil && *current == old; {
		case next != nil && (*current == nil || wasApplied && !old.outranks(next) || next.outranks(*current)) && next.Matches(kind, name):
			*current = next
		case wasApplied:
			*current = firstMatch(ps, kind, name)
		}
		return a
	})
}

// reassignPolicies sets the policies of every queue and exchange in a vhost to the result of choose.
func (s *State) reassignPolicies(vhost string, choose func(before appliedPolicies, kind, name string) appliedPolicies) {
	for _, q := range s.queues.list(vhostPrefix(vhost)) {
		a := choose(q.policies, KindOf(q.Args), q.Name)
		if a == q.policies {
			continue
		}
		next := *q
		next.setPolicies(a)
		s.indexQueue(&next)
		s.recorder.noteChangedQueue(q, &next)
		s.emit(QueueChanged{&next})
	}
	for _, x := range s.exchanges.list(vhostPrefix(vhost)) {
		a := choose(x.policies, ApplyToExchanges, x.Name)
		if a == x.policies {
			continue
		}
		next := *x
		next.setPolicies(a)
		s.exchanges.put(nameKey(x.VHost, x.Name), &next)
	}
}

func (s *State) deletePolicies(vhost string) {
	for _, operator := range []bool{false, true} {
		for _, p := range s.policies.list(policyPrefix(vhost, operator)) {
			s.policies.delete(policyKey(p.VHost, p.Operator, p.Name))
		}
	}
	s.rankedPolicies.delete([]byte(vhost))
}

// PolicyValues returns the keys of the queue's policies with their effective values.
func (q *Queue) PolicyValues() (out mq.Table) {
	for _, p := range []*Policy{q.Policy(), q.OperatorPolicy()} {
		if p == nil {
			continue
		}
		for _, f := range p.Definition {
			if v, ok := q.EffectiveArgs().Get("x-" + f.Key); ok {
				out = append(out, mq.Field{Key: f.Key, Value: v})
			}
		}
	}
	return out
}
