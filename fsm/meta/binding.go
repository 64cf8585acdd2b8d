package meta

import (
	"bytes"
	"cmp"
	"iter"

	"warren/internal/cow"
	"warren/internal/fields"
)

func newBindingSet() cow.SetField[*Binding] { return cow.NewSetField(CompareBindings) }

// BindingsSince iterates over the differences from old to x in the order of CompareBindings, with true for an
// added binding and false for a removed one. Both must be records of the same exchange. The cost depends on
// the number of changes, not of bindings. If old is nil, all bindings are reported as added.
func (x *Exchange) BindingsSince(old *Exchange) iter.Seq2[*Binding, bool] {
	empty := newBindingSet()
	if old == nil {
		return cow.Of(&x.bindings).Changes(cow.Of(&empty))
	}
	return cow.Of(&x.bindings).Changes(cow.Of(&old.bindings))
}

// SameBindings reports whether x and other are records of one exchange with the same outgoing bindings.
func (x *Exchange) SameBindings(other *Exchange) bool {
	return x.Version == other.Version && cow.Of(&x.bindings).Same(cow.Of(&other.bindings))
}

// CompareBindings orders the bindings of one exchange as BindingsFrom does.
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
	if order := compareLengthPrefixed(a.Destination, b.Destination); order != 0 {
		return order
	}
	if order := compareLengthPrefixed(a.Key, b.Key); order != 0 {
		return order
	}
	if len(a.Args) == 0 && len(b.Args) == 0 {
		return 0
	}
	return bytes.Compare(appendTable(nil, a.Args), appendTable(nil, b.Args))
}

// compareLengthPrefixed compares two strings as their length-prefixed encodings compare in a table key.
func compareLengthPrefixed(a, b string) int {
	if len(a) == len(b) {
		return cmp.Compare(a, b)
	}
	if max(len(a), len(b)) < 1<<8 {
		return cmp.Compare(len(a), len(b))
	}
	var x, y [10]byte // a uvarint has its low byte first
	return bytes.Compare(fields.AppendUint(x[:0], uint64(len(a))), fields.AppendUint(y[:0], uint64(len(b))))
}
