package model

import "slices"

func (g *generation) checkOffsetAndSequenceQueries() {
	for _, n := range g.Numbers {
		if !g.contains(n.Span) {
			continue
		}
		if n.Op == QuerySequence {
			g.checkSequence(n)
		} else if n.Op == QueryOffset && !g.isPossibleValue(n) {
			g.addViolation(Numbers, "the query at %v for the offset %q returned %d, which was replaced, evicted or never stored", n.From, n.Name, n.Value)
		}
	}
}

// checkSequence checks that a sequence query returned a value between the highest confirmed and the highest
// sent publishing ID.
func (g *generation) checkSequence(query *Number) {
	var minSequence, maxSequence uint64
	for _, m := range g.Messages {
		if m.Reference != query.Name || m.From > query.To {
			continue
		}
		maxSequence = max(maxSequence, m.Sequence)
		if m.From > g.From && m.To < query.From {
			minSequence = max(minSequence, m.Sequence)
		}
	}
	if query.Value < minSequence || query.Value > maxSequence {
		g.addViolation(Numbers, "the query at %v for the sequence of %q returned %d, not %d to %d", query.From, query.Name, query.Value, minSequence, maxSequence)
	}
}

// isPossibleValue reports whether an offset query returned a value that was stored and may not have been
// overwritten before the query.
func (g *generation) isPossibleValue(query *Number) bool {
	writes := slices.DeleteFunc(slices.Clone(g.Numbers), func(n *Number) bool { return n.Name != query.Name || n.Op != Store && n.Op != Reset })
	notOverwritten := func(written Span) bool {
		return !slices.ContainsFunc(writes, func(n *Number) bool { return g.contains(n.Span) && written.To < n.From && n.To < query.From })
	}
	return query.Value == 0 && notOverwritten(Span{From: -1, To: -1}) || slices.ContainsFunc(writes, func(n *Number) bool {
		deleted := g.createdBy != nil && n.To < g.createdBy.From && !g.mayStartNonEmpty()
		hasValue := n.Value == query.Value && !g.isEvicted(n, query) || query.Value == 0 && g.mayBeEvicted(n, query)
		return hasValue && n.From <= query.To && !deleted && notOverwritten(n.Span)
	})
}

// Resets returns the attempts to reset the offset of a name.
func (h *History) Resets(name string) []*Number {
	return slices.DeleteFunc(slices.Clone(h.Numbers), func(n *Number) bool { return n.Op != Reset || n.Name != name })
}
