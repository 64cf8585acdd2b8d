package model

import "slices"

func (l *generation) checkOffsetAndSequenceQueries() {
	for _, n := range l.Numbers {
		if !l.contains(n.Span) {
			continue
		}
		if n.Op == QuerySequence {
			l.checkSequence(n)
		} else if n.Op == QueryOffset && !l.isPossibleValue(n) {
			l.addViolation(Numbers, "the query at %v for the offset %q returned %d, which was replaced or never stored", n.From, n.Name, n.Value)
		}
	}
}

// checkSequence checks that a sequence query returned a value between the highest confirmed and the highest
// sent publishing ID.
func (l *generation) checkSequence(query *Number) {
	var minSequence, maxSequence uint64
	for _, m := range l.Messages {
		if m.Reference != query.Name || m.From > query.To {
			continue
		}
		maxSequence = max(maxSequence, m.Sequence)
		if m.From > l.From && m.To < query.From {
			minSequence = max(minSequence, m.Sequence)
		}
	}
	if query.Value < minSequence || query.Value > maxSequence {
		l.addViolation(Numbers, "the query at %v for the sequence of %q returned %d, not %d to %d", query.From, query.Name, query.Value, minSequence, maxSequence)
	}
}

// isPossibleValue reports whether an offset query returned a value that was stored and may not have been
// overwritten before the query.
func (l *generation) isPossibleValue(query *Number) bool {
	writes := slices.DeleteFunc(slices.Clone(l.Numbers), func(n *Number) bool { return n.Name != query.Name || n.Op != Store && n.Op != Reset })
	notOverwritten := func(written Span) bool {
		return !slices.ContainsFunc(writes, func(n *Number) bool { return l.contains(n.Span) && written.To < n.From && n.To < query.From })
	}
	return query.Value == 0 && notOverwritten(Span{-1, -1}) || slices.ContainsFunc(writes, func(n *Number) bool {
		deleted := l.createdBy != nil && n.To < l.createdBy.From && !l.mayStartNonEmpty()
		return n.Value == query.Value && n.From <= query.To && !deleted && notOverwritten(n.Span)
	})
}

// Resets returns the attempts to reset the offset of a name.
func (h *History) Resets(name string) []*Number {
	return slices.DeleteFunc(slices.Clone(h.Numbers), func(n *Number) bool { return n.Op != Reset || n.Name != name })
}
