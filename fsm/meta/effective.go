package meta

import (
	"slices"

	"warren/mq"
	"warren/mq/queuearg"
)

// appliedPolicies are the policies that count for a queue or an exchange; nil for none.
type appliedPolicies struct{ policy, operator *Policy }

// Policy is the policy that counts for the queue, nil if none does.
func (q *Queue) Policy() *Policy { return q.applied.policy }

// OperatorPolicy is the operator policy that counts for the queue, nil if
// none does.
func (q *Queue) OperatorPolicy() *Policy { return q.applied.operator }

// Effective are the arguments that the queue works by: those that it was
// declared with, and what its policies add or lower. It costs nothing.
func (q *Queue) Effective() mq.Table {
	if q.applied == (appliedPolicies{}) {
		return q.Args
	}
	return q.effective
}

func (q *Queue) setPolicies(a appliedPolicies) {
	q.applied = a
	q.effective = a.mergeInto(q.Args, "x-")
}

// Policy is the policy that counts for the exchange, nil if none does.
func (x *Exchange) Policy() *Policy { return x.applied.policy }

// Effective are the arguments that the exchange works by; see Queue.Effective.
func (x *Exchange) Effective() mq.Table {
	if x.applied == (appliedPolicies{}) {
		return x.Args
	}
	return x.effective
}

func (x *Exchange) setPolicies(a appliedPolicies) {
	x.applied = a
	x.effective = a.mergeInto(x.Args, "")
}

// PolicyArgs are the arguments that a queue of that name would work by if it
// were declared with args.
func (v *View) PolicyArgs(vhost, name string, args mq.Table) mq.Table {
	ps, _ := v.rankedPolicies.get([]byte(vhost))
	return ps.match(KindOf(args), name).mergeInto(args, "x-")
}

// ArgsUnder returns the effective arguments of a queue or an exchange of some kind. Either policy may be nil.
func ArgsUnder(policy, operator *Policy, kind string, args mq.Table) mq.Table {
	if kind == ApplyToExchanges {
		return appliedPolicies{policy, operator}.mergeInto(args, "")
	}
	return appliedPolicies{policy, operator}.mergeInto(args, "x-")
}

// mergeInto adds the policies to the arguments that something was declared with.
// The key of an argument is prefix and the policy's. If both set a key, its
// queuearg.Merge rule selects the value; for a stream the policy wins.
func (a appliedPolicies) mergeInto(args mq.Table, prefix string) mq.Table {
	if a.policy == nil && a.operator == nil {
		return args
	}
	out, stream := slices.Clone(args), prefix != "" && DeclaresStream(args)
	for _, f := range a.definition() {
		key := prefix + f.Key
		at := slices.IndexFunc(out, func(f mq.Field) bool { return f.Key == key })
		switch {
		case stream && queuearg.PolicyKey(f.Key).Streams != queuearg.StreamObeys:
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

// definition merges the policy and the operator policy.
func (a appliedPolicies) definition() mq.Table {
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
