package queue

import (
	"errors"

	"warren/fsm/lineage"
	"warren/internal/fields"
)

// A group that a standby has copied counts its entries in a lineage, which travels with the images. A mirror
// refuses the first record of a round that does not descend from what it has, so that round changes nothing.

// AppendNameBranch appends a part that names the lineage's last branch, if it needs that.
func AppendNameBranch(dst []byte, name uint64) []byte {
	return fields.AppendBytes(append(dst, partNameBranch), fields.AppendUint(nil, name))
}

func parseNameBranch(payload []byte) (name uint64, _ error) {
	p := fields.Read(payload)
	name = p.Uint()
	if p.Done() != nil || name == 0 {
		return 0, errors.New("name of a branch is malformed")
	}
	return name, nil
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
		return s.lineage.AppendTo(dst)
	}
	return s.lineage.LastBranch().AppendTo(dst)
}

// appendLineage appends the lineage to a snapshot, and for a mirror: bool diverged | received.
func (s *State) appendLineage(dst []byte) []byte {
	dst = s.lineage.AppendTo(dst)
	if s.mirror == nil {
		return dst
	}
	return s.mirror.received.AppendTo(fields.AppendBool(dst, s.mirror.diverged))
}

// restoreLineage reads the output of appendLineage. It returns nil if b is malformed.
func (s *State) restoreLineage(b []byte) []byte {
	p := fields.Read(b)
	s.lineage = lineage.Read(&p)
	if s.mirror != nil {
		s.mirror.diverged, s.mirror.received = p.Bool(), lineage.ReadPosition(&p)
	}
	return p.Rest()
}
