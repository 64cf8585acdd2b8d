package meta

import (
	"cmp"
	"slices"

	"warren/mq"
	"warren/mq/queuearg"
)

// This file chooses the policies of queues and exchanges. The choice is cached in their records, so a publish needs no
// search. It is not serialized, but made again on restore, so replicas cannot differ in it.

// claims is a set of things that only one policy can decide for an object: each of Warren's own keys, and all of
// RabbitMQ's keys together.
type claims uint32

const (
	rabbitMQKeys claims = 1
	allKeys             = ^claims(0)
)

var ownKeys = queuearg.OwnKeys()

func claimOf(key string) claims { return rabbitMQKeys << (1 + slices.Index(ownKeys, key)) }

func claimsOf(definition mq.Table) (c claims) {
	for _, f := range definition {
		c |= claimOf(f.Key)
	}
	return cmp.Or(c, rabbitMQKeys)
}

// HasOnlyOwnKeys reports whether a compiled policy has none of RabbitMQ's keys, and so displaces no other.
func (p *Policy) HasOnlyOwnKeys() bool { return p.claims&rabbitMQKeys == 0 }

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

// replace replaces old with next. Either may be nil.
func (ps *policyRanking) replace(old, next *Policy) {
	list := ps.list(cmp.Or(next, old).Operator)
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
}

func (s *State) updateRanking(old, next *Policy) {
	vhost := []byte(cmp.Or(next, old).VHost)
	ranking, _ := s.rankedPolicies.get(vhost)
	ranking.replace(old, next)
	s.rankedPolicies.put(vhost, ranking)
}

// policyChooser chooses among the policies of one vhost.
type policyChooser struct {
	policyRanking
	level int
}

func (s *State) policiesOf(vhost string) policyChooser {
	ranking, _ := s.rankedPolicies.get([]byte(vhost))
	return policyChooser{ranking, s.level()}
}

func (v *View) policiesOf(vhost string) policyChooser {
	ranking, _ := lookUp(&v.rankedPolicies, []byte(vhost))
	return policyChooser{ranking, v.Level()}
}

// match returns the policies that apply to a queue or an exchange.
func (c policyChooser) match(kind, name string) appliedPolicies {
	matches := func(p *Policy) bool { return p.Matches(kind, name) }
	return append(c.choose(c.regular, matches), c.choose(c.operator, matches)...)
}

// choose returns each of the ranked policies that matches, and is the first to have one of its claims.
func (c policyChooser) choose(ranked []*Policy, matches func(*Policy) bool) (chosen []*Policy) {
	var taken claims
	for _, p := range ranked {
		if p.claims&^taken == 0 || !matches(p) {
			continue
		}

		chosen = append(chosen, p)
		taken |= p.claims
		if c.level < levelOwnPolicyKeys { // the last release applies only the first policy, and replicas must agree
			taken = allKeys
		}
	}
	return chosen
}

// replace has the result of match, after one policy has changed from old to next; either may be nil. It is faster,
// because a policy that did not apply before can only begin to if old gives way.
func (c policyChooser) replace(before appliedPolicies, old, next *Policy, kind, name string) appliedPolicies {
	wasApplied := slices.Contains(before, old)
	nextMatches := next != nil && next.Matches(kind, name)
	if !wasApplied && !nextMatches {
		return before
	}

	givesWay := wasApplied && (!nextMatches || old.outranks(next) || old.claims&^next.claims != 0)
	if givesWay {
		return c.match(kind, name)
	}

	var candidates policyRanking
	for _, p := range before {
		list := candidates.list(p.Operator)
		*list = append(*list, p)
	}
	candidates.replace(old, next)

	matches := func(*Policy) bool { return true }
	return append(c.choose(candidates.regular, matches), c.choose(candidates.operator, matches)...)
}

// applyPolicies chooses the policies of every queue and exchange in a vhost.
func (s *State) applyPolicies(vhost string) {
	c := s.policiesOf(vhost)
	s.reassignPolicies(vhost, func(_ appliedPolicies, kind, name string) appliedPolicies { return c.match(kind, name) })
}

// replacePolicy is like applyPolicies, after one policy has changed from old to next.
func (s *State) replacePolicy(old, next *Policy) {
	vhost := cmp.Or(next, old).VHost
	c := s.policiesOf(vhost)
	s.reassignPolicies(vhost, func(a appliedPolicies, kind, name string) appliedPolicies { return c.replace(a, old, next, kind, name) })
}

// applyDisplacedPolicies follows the rise to levelOwnPolicyKeys. A policy that was displaced can bring a limit with it,
// so the trash keeps what that drops, as it does after a change of the policy.
func (s *State) applyDisplacedPolicies() {
	for _, v := range s.vhosts.list(nil) {
		s.recorder = s.newRecorder(PolicyClear{VHost: v.Name})
		s.applyPolicies(v.Name)

		r := s.recorder
		s.recorder = nil
		if r != nil && len(r.queues) > 0 {
			r.entry.Name = cmp.Or(r.queues[0].OperatorPolicy(), r.queues[0].Policy()).Name
			s.recordPolicy(r, false)
		}
	}
}

// reassignPolicies sets the policies of every queue and exchange in a vhost to the result of choose.
func (s *State) reassignPolicies(vhost string, choose func(before appliedPolicies, kind, name string) appliedPolicies) {
	for _, q := range s.queues.list(vhostPrefix(vhost)) {
		a := choose(q.policies, KindOf(q.Args), q.Name)
		if slices.Equal(a, q.policies) {
			continue
		}
		next := *q
		next.setPolicies(a)
		s.indexQueue(&next)
		s.recorder.noteChangedQueue(q, &next)
		s.noteFormerTTL(q, &next)
		s.emit(QueueChanged{&next})
	}
	for _, x := range s.exchanges.list(vhostPrefix(vhost)) {
		a := choose(x.policies, ApplyToExchanges, x.Name)
		if slices.Equal(a, x.policies) {
			continue
		}
		next := *x
		next.setPolicies(a)
		s.exchanges.put(nameKey(x.VHost, x.Name), &next)
	}
}
