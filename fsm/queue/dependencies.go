package queue

import (
	"slices"

	"warren/fsm/dependency"
	"warren/internal/fields"
)

// A group records the entries of other groups on which it relies. From its first such record on, it also counts
// its own entries. No other operation reads either.

// recoveryTickets is the number of tickets that a group skips after a disaster recovery: those of 65536 terms.
// Destinations may remember tickets from a lost part of the log, and would drop new messages that had them.
// Skipping is always safe, because tickets only need to increase.
const recoveryTickets = 1 << (ticketTermBits + 16)

// AppendDependencies appends a part that records what the state lacks of wanted, if anything. It must be the first
// part of its entry.
func (s *State) AppendDependencies(dst []byte, wanted *dependency.Set) []byte {
	isLacking := func(n dependency.Need) bool { return !s.dependencies.Covers(n) }
	if len(s.terms) > 0 && s.dependencies.Recovery >= wanted.Recovery && !slices.ContainsFunc(wanted.Needs, isLacking) {
		return dst
	}
	return appendOp(dst, partDependencies, &dependenciesOp{*wanted})
}

// EntryNeeds returns the dependencies that an entry records. It reads only its beginning, and ignores malformed input.
func EntryNeeds(entry []byte) []dependency.Need {
	_, parts, err := parseEntryHeader(entry)
	if err == nil && len(parts) > 0 && parts[0] == partKeepTurns { // it may come first in a group's first entries
		_, _, parts, err = nextPart(parts)
	}
	if err != nil || len(parts) == 0 || parts[0] != partDependencies {
		return nil
	}

	_, payload, _, _ := nextPart(parts)
	var set dependency.Set
	_ = fields.Decode(payload, set.Layout)
	return set.Needs
}

func (s *State) applyDependencies(set dependency.Set, term uint64, entryMs int64) {
	if len(s.terms) == 0 {
		s.startCounting() // implied by the snapshot's version
		s.terms.Advance(term, entryMs)
	}
	if set.Recovery > s.dependencies.Recovery {
		s.dependencies = dependency.Set{Recovery: set.Recovery}
		s.lastTicket = max(s.lastTicket, Ticket(term<<ticketTermBits)) + recoveryTickets
	}
	s.dependencies.Add(set.Needs...)
}

// Position identifies the last entry. It is zero until the group records dependencies.
func (s *State) Position() dependency.Position { return s.terms.Last() }

// DependencyReport describes the group. Later entries do not change the result.
func (s *State) DependencyReport() dependency.Report {
	r := dependency.Report{Set: s.dependencies, History: slices.Clone(s.terms), Passive: s.IsPassive()}
	r.Needs = slices.Clone(r.Needs)
	if s.mirror != nil {
		r.Round = s.mirror.round
	}
	for i := range s.nodes {
		r.Incarnation = max(r.Incarnation, s.nodes[i].incarnation)
	}
	return r
}

func (s *State) dependenciesDigest() uint64 {
	h := mix(mix(s.Position().Term, s.Position().Count), s.dependencies.Recovery)
	for _, n := range s.dependencies.Needs {
		h = mix(mix(mix(h, uint64(n.Group)), n.Position.Term), n.Position.Count)
	}
	return h
}

// dependenciesLayout lists the dependencies and terms in a snapshot.
func (s *State) dependenciesLayout(c *fields.Codec) {
	s.dependencies.Layout(c)
	s.terms.Layout(c)
}
