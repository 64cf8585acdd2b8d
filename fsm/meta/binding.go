package meta

import (
	"bytes"
	"cmp"
	"iter"

	"warren/internal/cow"
	"warren/internal/fields"
)

func newBindingSet() cow.Set[*Binding] { return cow.NewSet(CompareBindings) }

// BindingsSince goes through the bindings that x has and old has not, with true,
// and those that old has and x has not, with false, in the order of CompareBindings.
// Both are records of one exchange. A few changes cost little, however many bindings
// there are. With nil for old it goes through all.
func (x *Exchange) BindingsSince(old *Exchange) iter.Seq2[*Binding, bool] {
	empty := newBindingSet()
	if old == nil {
		return x.bindings.Changes(&empty)
	}
	return x.bindings.Changes(&old.bindings)
}

// CompareBindings is the order of the bindings of one exchange: the one in which
// BindingsFrom shows them.
func CompareBindings(a, b *Binding) int {
	if a == b {
		return 0
	}
	if a.ToExchange != b.ToExchange {
		if b.ToExchange {
			return -1
		}
		return 1
	}
	if order := compareText(a.Destination, b.Destination); order != 0 {
		return order
	}
	if order := compareText(a.Key, b.Key); order != 0 {
		return order
	}
	if len(a.Args) == 0 && len(b.Args) == 0 {
		return 0
	}
	return bytes.Compare(appendTable(nil, a.Args), appendTable(nil, b.Args))
}

// compareText compares strings as the keys of tables have them: with the length first.
func compareText(a, b string) int {
	if len(a) == len(b) {
		return cmp.Compare(a, b)
	}
	if max(len(a), len(b)) < 1<<8 {
		return cmp.Compare(len(a), len(b))
	}
	var x, y [10]byte // lengths of several bytes begin with the lowest
	return bytes.Compare(fields.AppendUint(x[:0], uint64(len(a))), fields.AppendUint(y[:0], uint64(len(b))))
}
