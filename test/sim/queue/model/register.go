package model

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// register is the history of one topology object, such as a queue or a binding, modeled as a list of
// concurrent writes. Its value is the step that created the object, or nil while the object does not exist.
type register []write

// write changes a register at an unknown instant within its span. Unless certain is set, it may never take
// effect.
type write struct {
	span
	value   *ops.Step
	certain bool
	// connection is the connection whose frame causes the write, or nil.
	connection *history.Connection
	// ifEmpty marks the deletion of a queue that has no ready messages.
	ifEmpty bool
	// retried marks an auto-deletion, which a leader repeats until it succeeds or the queue has a consumer.
	retried bool
	// withNode marks the loss of a queue in memory with its node.
	withNode bool
	// request is the request that causes the write, or nil.
	request *history.Request
}

// version is a value, and the span in which it may be the current one.
type version struct {
	span
	value *ops.Step
}

// versions returns all values that the register may have had. A value may be current from the start of its
// write until the end of a later write that certainly took effect. A version is omitted if another version
// has the same value and a span that contains its span. This keeps the result small, which matters because
// combineSettings iterates over every combination of the versions of several registers.
func (r register) versions() (versions []version) {
	initial := write{span: span{From: -never, To: -never}}
	for _, w := range append(register{initial}, r...) {
		v := version{since(w.From), w.value}
		for _, later := range r {
			if later.certain && later.From > w.To {
				v.To = min(v.To, later.To)
			}
		}
		if !slices.ContainsFunc(versions, func(other version) bool { return other.value == v.value && other.Intersect(v.span) == v.span }) {
			versions = append(versions, v)
		}
	}
	return versions
}

// possibleValues returns the distinct values that the register may have had during s. It is called very
// often, so it avoids calling versions, which takes quadratic time.
func (r register) possibleValues(s span) (values []*ops.Step) {
	overwrittenBefore := -never // the writes that ended before this are no longer current in s
	for _, w := range r {
		if w.certain && w.To < s.From {
			overwrittenBefore = max(overwrittenBefore, w.From)
		}
	}
	if overwrittenBefore == -never && !s.Empty() {
		values = append(values, nil)
	}
	for _, w := range r {
		if w.To >= overwrittenBefore && since(w.From).Overlaps(s) && !slices.Contains(values, w.value) {
			values = append(values, w.value)
		}
	}
	return values
}

// mayMatch reports whether the object may exist at some time in s with a value that passes test.
func (r register) mayMatch(s span, test func(*ops.Step) bool) bool {
	return slices.ContainsFunc(r.possibleValues(s), func(v *ops.Step) bool { return v != nil && test(v) })
}

func (r register) mayExist(s span) bool { return r.mayMatch(s, func(*ops.Step) bool { return true }) }

// mustExist reports whether the object exists during all of s.
func (r register) mustExist(s span) bool { return !slices.Contains(r.possibleValues(s), nil) }

func (r register) hasDeletionDuring(s span) bool {
	return slices.ContainsFunc(r.deletions(), func(w write) bool { return w.Overlaps(s) })
}

// deletions returns the writes that remove the object.
func (r register) deletions() register {
	return slices.DeleteFunc(slices.Clone(r), func(w write) bool { return w.value != nil })
}
