package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warren/mq"
	"warren/mq/queuearg"
)

// appliedPolicies are the policies in effect for a queue or an exchange: the regular ones by rank, and then the
// operator policies. The slice is immutable.
type appliedPolicies []*Policy

// claimedBy returns the first policy of a kind that has one of the claims, or nil.
func (a appliedPolicies) claimedBy(operator bool, c claims) *Policy {
	for _, p := range a {
		if p.Operator == operator && p.claims&c != 0 {
			return p
		}
	}
	return nil
}

// principal returns the policy of a kind that RabbitMQ's tools show, or nil. They have room for only one.
func (a appliedPolicies) principal(operator bool) *Policy {
	return cmp.Or(a.claimedBy(operator, rabbitMQKeys), a.claimedBy(operator, allKeys))
}

// Policy returns the policy that gives the queue RabbitMQ's keys, or else another one that applies, or nil.
func (q *Queue) Policy() *Policy { return q.policies.principal(false) }

// OperatorPolicy is like Policy, for operator policies.
func (q *Queue) OperatorPolicy() *Policy { return q.policies.principal(true) }

// Policies returns all policies that apply to the queue. The caller must not modify the result.
func (q *Queue) Policies() []*Policy { return q.policies }

// PolicyBehind returns the policy whose value for an argument is in effect, or nil.
func (q *Queue) PolicyBehind(argument string) *Policy {
	effective, isSet := q.EffectiveArgs().Get(argument)
	if !isSet {
		return nil
	}

	key := strings.TrimPrefix(argument, "x-")
	for _, operator := range [...]bool{true, false} {
		p := q.policies.claimedBy(operator, claimOf(key))
		if p == nil {
			continue
		}
		if value, _ := p.Definition.Get(key); fmt.Sprint(value) == fmt.Sprint(effective) { // numbers may have different types
			return p
		}
	}
	return nil
}

// EffectiveArgs returns the queue's declared arguments merged with its policies. The result is precomputed.
func (q *Queue) EffectiveArgs() mq.Table {
	if len(q.policies) == 0 {
		return q.Args
	}
	return q.effectiveArgs
}

func (q *Queue) setPolicies(a appliedPolicies) {
	q.policies = a
	q.effectiveArgs = a.mergeInto(q.Args, "x-")
}

// Policy returns the policy in effect for the exchange, or nil.
func (x *Exchange) Policy() *Policy { return x.policies.principal(false) }

// EffectiveArgs returns the exchange's declared arguments merged with its policy.
func (x *Exchange) EffectiveArgs() mq.Table {
	if len(x.policies) == 0 {
		return x.Args
	}
	return x.effectiveArgs
}

func (x *Exchange) setPolicies(a appliedPolicies) {
	x.policies = a
	x.effectiveArgs = a.mergeInto(x.Args, "")
}

// PolicyArgs returns the effective arguments that a queue would have if it were declared with name and args.
func (v *View) PolicyArgs(vhost, name string, args mq.Table) mq.Table {
	return v.policiesOf(vhost).match(KindOf(args), name).mergeInto(args, "x-")
}

// WithPolicies returns the record that a queue would have if it were declared.
func (v *View) WithPolicies(q Queue) *Queue {
	q.setPolicies(v.policiesOf(q.VHost).match(KindOf(q.Args), q.Name))
	return &q
}

// ArgsWithPolicies returns the effective arguments of a queue or an exchange of the given kind. Either policy may be
// nil.
func ArgsWithPolicies(policy, operator *Policy, kind string, args mq.Table) mq.Table {
	a := slices.DeleteFunc(appliedPolicies{policy, operator}, func(p *Policy) bool { return p == nil })
	if kind == ApplyToExchanges {
		return a.mergeInto(args, "")
	}
	return a.mergeInto(args, "x-")
}

// mergeInto returns args merged with the policies. An argument's key is prefix plus the policy key. If both
// set a key, its queuearg.Merge rule selects the value; for a stream the policy wins.
func (a appliedPolicies) mergeInto(args mq.Table, prefix string) mq.Table {
	if len(a) == 0 {
		return args
	}
	out, stream := slices.Clone(args), prefix != "" && DeclaresStream(args)
	for _, f := range a.mergedDefinition() {
		key := prefix + f.Key
		at := slices.IndexFunc(out, func(f mq.Field) bool { return f.Key == key })
		switch {
		case stream && queuearg.PolicyKey(f.Key).Streams != queuearg.StreamSupports:
		case at < 0:
			out = append(out, mq.Field{Key: key, Value: f.Value})
		case stream:
			out[at].Value = f.Value
		default:
			out[at].Value = queuearg.PolicyKey(f.Key).Merge.OfArgument(out[at].Value, f.Value)
		}
	}
	return out
}

func (a appliedPolicies) mergedDefinition() mq.Table {
	out := a.definition(false)
	for _, f := range a.definition(true) {
		at := slices.IndexFunc(out, func(old mq.Field) bool { return old.Key == f.Key })
		if at < 0 {
			out = append(out, f)
		} else {
			out[at].Value = queuearg.PolicyKey(f.Key).Merge.OfPolicies(out[at].Value, f.Value)
		}
	}
	return out
}

// definition returns the keys that the policies of one kind contribute.
func (a appliedPolicies) definition(operator bool) (out mq.Table) {
	for _, p := range a {
		if p.Operator != operator {
			continue
		}
		for _, f := range p.Definition {
			if a.claimedBy(operator, claimOf(f.Key)) == p {
				out = append(out, f)
			}
		}
	}
	return out
}

// PolicyValues returns the keys of the queue's policies with their effective values.
func (q *Queue) PolicyValues() (out mq.Table) {
	for _, f := range slices.Concat(q.policies.definition(false), q.policies.definition(true)) {
		if v, ok := q.EffectiveArgs().Get("x-" + f.Key); ok {
			out = append(out, mq.Field{Key: f.Key, Value: v})
		}
	}
	return out
}
