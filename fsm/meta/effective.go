package meta

import (
	"slices"

	"warren/mq"
	"warren/mq/queuearg"
)

// appliedPolicies are the policies in effect for a queue or an exchange. Either may be nil.
type appliedPolicies struct{ policy, operator *Policy }

// Policy returns the policy in effect for the queue, or nil.
func (q *Queue) Policy() *Policy { return q.policies.policy }

// OperatorPolicy returns the operator policy in effect for the queue, or nil.
func (q *Queue) OperatorPolicy() *Policy { return q.policies.operator }

// EffectiveArgs returns the queue's declared arguments merged with its policies. The result is precomputed.
func (q *Queue) EffectiveArgs() mq.Table {
	if q.policies == (appliedPolicies{}) {
		return q.Args
	}
	return q.effectiveArgs
}

func (q *Queue) setPolicies(a appliedPolicies) {
	q.policies = a
	q.effectiveArgs = a.mergeInto(q.Args, "x-")
}

// Policy returns the policy in effect for the exchange, or nil.
func (x *Exchange) Policy() *Policy { return x.policies.policy }

// EffectiveArgs returns the exchange's declared arguments merged with its policy.
func (x *Exchange) EffectiveArgs() mq.Table {
	if x.policies == (appliedPolicies{}) {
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
	ps, _ := lookUp(&v.rankedPolicies, []byte(vhost))
	return ps.match(KindOf(args), name).mergeInto(args, "x-")
}

// WithPolicies returns the record that a queue would have if it were declared.
func (v *View) WithPolicies(q Queue) *Queue {
	ps, _ := lookUp(&v.rankedPolicies, []byte(q.VHost))
	q.setPolicies(ps.match(KindOf(q.Args), q.Name))
	return &q
}

// ArgsWithPolicies returns the effective arguments of a queue or an exchange of the given kind. Either policy may be
// nil.
func ArgsWithPolicies(policy, operator *Policy, kind string, args mq.Table) mq.Table {
	if kind == ApplyToExchanges {
		return appliedPolicies{policy, operator}.mergeInto(args, "")
	}
	return appliedPolicies{policy, operator}.mergeInto(args, "x-")
}

// mergeInto returns args merged with the policies. An argument's key is prefix plus the policy key. If both
// set a key, its queuearg.Merge rule selects the value; for a stream the policy wins.
func (a appliedPolicies) mergeInto(args mq.Table, prefix string) mq.Table {
	if a.policy == nil && a.operator == nil {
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
	if a.operator == nil {
		return a.policy.Definition
	}
	if a.policy == nil {
		return a.operator.Definition
	}
	out := slices.Clone(a.policy.Definition)
	for _, f := range a.operator.Definition {
		at := slices.IndexFunc(out, func(old mq.Field) bool { return old.Key == f.Key })
		if at < 0 {
			out = append(out, f)
		} else {
			out[at].Value = queuearg.PolicyKey(f.Key).Merge.OfPolicies(out[at].Value, f.Value)
		}
	}
	return out
}
