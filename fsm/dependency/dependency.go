// Package dependency describes which entries of other Raft groups a group's state relies on, and which entries a
// group has. Together they reveal groups that were restored from different instants.
//
// Unlike a lineage, these records describe the logs of one cluster, and a standby does not copy them.
package dependency

import (
	"cmp"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// Position identifies a committed entry. In the metadata, Count is its index, and the other fields are 0.
type Position struct {
	Term    uint64
	BeganMs int64  // the time of the term's first entry, because a restored group can repeat a term
	Count   uint64 // of the term's entries up to this one
}

// Layout lists the stored fields.
func (x *Position) Layout(c *fields.Codec) {
	c.Uint(&x.Term)
	c.Int(&x.BeganMs)
	c.Uint(&x.Count)
}

func (x Position) isAfter(y Position) bool {
	return cmp.Or(cmp.Compare(x.Term, y.Term), cmp.Compare(x.Count, y.Count)) > 0
}

// termsKept limits a History. Entries of earlier terms count as present.
const termsKept = 64

// History has the last entry of each of a group's latest terms, oldest first.
type History []Position

// Advance counts an entry.
func (h *History) Advance(term uint64, entryMs int64) {
	if len(*h) == 0 || h.Last().Term != term {
		kept := (*h)[max(0, len(*h)+1-termsKept):]
		*h = append(kept, Position{Term: term, BeganMs: entryMs})
	}
	(*h)[len(*h)-1].Count++
}

// Last returns the latest entry, or the zero Position.
func (h History) Last() Position {
	if len(h) == 0 {
		return Position{}
	}
	return h[len(h)-1]
}

// Contains reports whether the group has an entry. A lost entry stays lost, whatever the group commits afterwards.
func (h History) Contains(x Position) bool {
	if len(h) == termsKept && x.Term < h[0].Term {
		return true
	}
	return slices.ContainsFunc(h, func(end Position) bool {
		return end.Term == x.Term && end.BeganMs == x.BeganMs && end.Count >= x.Count
	})
}

// Layout lists the stored fields.
func (h *History) Layout(c *fields.Codec) {
	c.List(h, (*Position).Layout)
	c.Require(len(*h) <= termsKept)
}

// Need is an entry on which another group relies.
type Need struct {
	Group    mq.GroupID
	Position Position
}

func (n *Need) layout(c *fields.Codec) {
	c.Uint(&n.Group)
	n.Position.Layout(c)
}

// logBit marks the Group of a Need that names its entry by Raft's term and index. No real group has that bit, so the
// comparison after a restart skips such a Need, and so do builds that do not know it.
const logBit mq.GroupID = 1 << 62

// LogNeed returns the Need with which a replica recognizes an entry that it has stored, but not applied yet.
func LogNeed(g mq.GroupID, term, index uint64) Need {
	return Need{Group: g | logBit, Position: Position{Term: term, Count: index}}
}

// LogEntry returns the arguments of LogNeed, if that has made n.
func (n Need) LogEntry() (g mq.GroupID, term, index uint64, ok bool) {
	return n.Group &^ logBit, n.Position.Term, n.Position.Count, n.Group&logBit != 0
}

// Set has the latest Need for each group.
type Set struct {
	// Recovery is the cluster's last disaster recovery; see meta.View.LastRecovery. A later one voids the Needs,
	// because the operator has accepted their loss.
	Recovery uint64
	Needs    []Need // by group
}

func (s *Set) find(g mq.GroupID) (int, bool) {
	return slices.BinarySearchFunc(s.Needs, g, func(n Need, g mq.GroupID) int { return cmp.Compare(n.Group, g) })
}

// Covers reports whether adding n would change nothing.
func (s *Set) Covers(n Need) bool {
	i, found := s.find(n.Group)
	return n.Position.Count == 0 || (found && !n.Position.isAfter(s.Needs[i].Position))
}

// Add adds needs, unless the Set has later ones.
func (s *Set) Add(needs ...Need) {
	for _, n := range needs {
		switch i, found := s.find(n.Group); {
		case s.Covers(n):
		case found:
			s.Needs[i] = n
		default:
			s.Needs = slices.Insert(s.Needs, i, n)
		}
	}
}

// Layout lists the stored fields. A sender may list needs in any order, and several for one group.
func (s *Set) Layout(c *fields.Codec) {
	needs := s.Needs
	c.Uint(&s.Recovery)
	c.List(&needs, (*Need).layout)

	if c.IsDecoding() {
		s.Needs = nil
		s.Add(needs...)
	}
}

// Report describes one queue group.
type Report struct {
	Set
	History     History
	Round       uint64 // the group's last round as a standby
	Passive     bool
	Incarnation mq.IncarnationID // the latest that has sent the group a batch
}

// Layout lists the fields that a node reports.
func (r *Report) Layout(c *fields.Codec) {
	r.Set.Layout(c)
	r.History.Layout(c)
	c.Uint(&r.Round)
	c.Bool(&r.Passive)
	c.Uint(&r.Incarnation)
}
