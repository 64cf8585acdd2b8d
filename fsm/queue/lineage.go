package queue

import (
	"warren/fsm/lineage"
	"warren/internal/fields"
)

// A group that a standby has copied counts its entries in a lineage, which travels with the images. A mirror
// refuses the first record of a round that does not descend from what it has, so that round changes nothing.

// AppendNameBranch appends a part that names the lineage's last branch, if it needs that.
func AppendNameBranch(dst []byte, name uint64) []byte {
	return appendOp(dst, partNameBranch, &nameBranchOp{name})
}

type nameBranchOp struct{ name uint64 }

func (o *nameBranchOp) layout(c *fields.Codec) {
	c.Uint(&o.name)
	c.Require(o.name != 0)
}

// Lineage returns the group's lineage. The result is valid until the next Apply.
func (s *State) Lineage() lineage.Lineage { return s.lineage }

// NeedsBranchName reports whether AppendNameBranch would have an effect.
func (s *State) NeedsBranchName() bool { return s.lineage.NeedsName(s.IsPassive()) }

func (s *State) nameBranch(name, term uint64) {
	if s.NeedsBranchName() {
		s.startCounting()
		s.lineage.Name(name, term)
	}
}

// advanceLineage counts an entry. That is a change even if no queue changes, so the last round of a handover
// leaves both clusters at one position.
func (s *State) advanceLineage(term uint64) {
	if s.lineage.IsEmpty() || s.IsPassive() {
		return
	}
	s.lineage.Advance(term)
	s.changes.latest = s.changes.generation
}

// acceptLineage reports whether a round continues both the committed state and the uncommitted messages.
func (s *State) acceptLineage(primary lineage.Lineage) bool {
	m := s.mirror
	continuesUncommitted := len(m.uncommitted) == 0 || primary.Contains(m.received)
	m.diverged = !primary.Contains(s.lineage.Position()) || !continuesUncommitted
	if !m.diverged {
		m.received = primary.Position()
	}
	return !m.diverged
}

// appendImageLineage appends nothing for an empty lineage.
func (s *State) appendImageLineage(dst []byte, complete bool) []byte {
	switch {
	case s.lineage.IsEmpty():
		return dst
	case complete:
		return fields.Encode(dst, s.lineage.Layout)
	}
	return fields.Encode(dst, new(s.lineage.LastBranch()).Layout)
}

// lineageLayout lists the lineage in a snapshot.
func (s *State) lineageLayout(c *fields.Codec) {
	s.lineage.Layout(c)
	if s.mirror != nil {
		c.Bool(&s.mirror.diverged)
		s.mirror.received.Layout(c)
	}
}
