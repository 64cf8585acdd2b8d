package meta

import (
	"slices"

	"warren/fsm/lineage"
	"warren/internal/fields"
)

// lineageSetting holds the lineage of the definitions, and is copied with them. It exists only in a cluster that
// has had a standby or a primary.
const lineageSetting = "site/lineage"

// NameBranch names the last branch of the lineage, if it needs that.
type NameBranch struct{ Name uint64 }

func (NameBranch) code() opcode { return opNameBranch }

func (o NameBranch) layout(c *fields.Codec) Op {
	c.Uint(&o.Name)
	return o
}

// Lineage returns the lineage of the definitions.
func (v *View) Lineage() lineage.Lineage { return lineageOf(v.settings) }

// NeedsBranchName reports whether NameBranch must be applied before a standby copies the definitions.
func (v *View) NeedsBranchName() bool { return v.Lineage().NeedsName(v.IsPassive()) }

func lineageOf(settings tree[*Setting]) (l lineage.Lineage) {
	if setting := findRecord(settings, []byte(lineageSetting)); setting != nil {
		_ = fields.Decode([]byte(setting.Value), l.Layout) // putLineage has encoded it
	}
	return l
}

// putLineage emits no Change, because nothing on a node follows the lineage.
func (s *State) putLineage(l lineage.Lineage) {
	s.settings.put([]byte(lineageSetting), &Setting{Name: lineageSetting, Value: string(fields.Encode(nil, l.Layout))})
}

func (s *State) nameBranch(op NameBranch) Result {
	l := lineageOf(s.settings.tree)
	if l.NeedsName(s.site().Role != SitePrimary) {
		l.Name(op.Name, s.term)
		s.putLineage(l)
	}
	return Result{}
}

// advanceLineage counts an entry that may change the definitions. A passive cluster refuses all such operations.
func (s *State) advanceLineage(ops []Op) {
	mayChange := slices.ContainsFunc(ops, func(op Op) bool { return !s.isLocalOp(op) })
	if !mayChange || s.site().Role != SitePrimary {
		return
	}
	l := lineageOf(s.settings.tree)
	if !l.IsEmpty() {
		l.Advance(s.term)
		s.putLineage(l)
	}
}

// endCopiedBranch keeps a cluster that is being promoted from lengthening a branch of its former primary.
func (s *State) endCopiedBranch() {
	l := lineageOf(s.settings.tree)
	if !l.IsEmpty() {
		l.EndBranch()
		s.putLineage(l)
	}
}
