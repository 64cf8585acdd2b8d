package model

import (
	"warren/test/sim/stream/ops"
)

// namesWritten counts the names other than its own whose offsets were stored between a write and a query. With
// certainly, it counts only those whose order is known.
func (g *generation) namesWritten(write, query *Number, certainly bool) (count int) {
	isBetween := func(s Span) bool {
		if certainly {
			return write.To < s.From && s.To < query.From
		}
		return write.From <= s.To && s.From <= query.To
	}

	names := map[string]bool{}
	for _, n := range g.Numbers {
		switch {
		case n.Name == write.Name || !isBetween(n.Span):
		case n.Op == StoreMany:
			count += int(n.Value)
		case n.Op == Store || n.Op == Reset && !certainly:
			names[n.Name] = true
		}
	}

	for _, r := range g.Readings {
		if r.Step.Name != "" && !certainly && r.From <= query.To { // it may store its offset at any time
			names[r.Step.Name] = true
		}
	}
	return count + len(names)
}

// mayBeEvicted reports whether the stream may have forgotten a write before a query.
func (g *generation) mayBeEvicted(write, query *Number) bool {
	return g.namesWritten(write, query, false) >= ops.OffsetsKept
}

// isEvicted reports whether the stream has certainly forgotten a write before a query.
func (g *generation) isEvicted(write, query *Number) bool {
	return g.contains(write.Span) && g.namesWritten(write, query, true) >= ops.OffsetsKept
}
