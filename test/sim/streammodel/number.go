package streammodel

import "slices"

func (l *life) checkNumbers() {
	for _, n := range l.Numbers {
		if !l.contains(n.Span) {
			continue
		}
		if n.Op == QuerySequence {
			l.checkSequence(n)
		} else if n.Op == QueryOffset && !l.mayHold(n) {
			l.violate(Numbers, "the query at %v for the offset %q returned %d, which was replaced or never stored", n.From, n.Name, n.Value)
		}
	}
}

// checkSequence requires a publishing ID that was sent, and is not below a confirmed one.
func (l *life) checkSequence(query *Number) {
	var least, most uint64
	for _, m := range l.Messages {
		if m.Reference != query.Name || m.From > query.To {
			continue
		}
		if most = max(most, m.Sequence); m.From > l.From && m.To < query.From {
			least = max(least, m.Sequence)
		}
	}
	if query.Value < least || query.Value > most {
		l.violate(Numbers, "the query at %v for the sequence of %q returned %d, not %d to %d", query.From, query.Name, query.Value, least, most)
	}
}

// mayHold reports whether the value of a query was stored, and not certainly replaced before the query.
func (l *life) mayHold(query *Number) bool {
	written := Span{-1, -1}
	if query.Value != 0 {
		i := slices.IndexFunc(l.Numbers, func(n *Number) bool { return n.Op == Store && n.Name == query.Name && n.Value == query.Value })
		if i < 0 || l.born != nil && l.Numbers[i].To < l.born.From && !l.inherits() {
			return false
		}
		written = l.Numbers[i].Span
	}
	return !slices.ContainsFunc(l.Numbers, func(n *Number) bool {
		return n.Op == Store && n.Name == query.Name && l.contains(n.Span) && written.To < n.From && n.To < query.From
	})
}
