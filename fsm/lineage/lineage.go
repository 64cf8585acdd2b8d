// Package lineage tells whether one replicated state descends from another, also if disks were restored in between.
//
// A restored cluster repeats its indexes and terms, so they prove nothing. A Lineage instead counts a state's changes
// in branches. The first change in a new term begins a branch, which gets a random name before another cluster sees it.
//
// A restored log is a prefix of the original one, and continues in a new term. It can therefore lengthen no named
// branch, and a name with a length identifies one state. See ADR 89.
package lineage

import (
	"errors"
	"slices"

	"warren/internal/fields"
)

// branchesMax limits a Lineage. Terms without a contact with a standby share one branch, so a standby's position
// is forgotten only if it is absent while another one follows through that many elections.
const branchesMax = 1024

// ErrDiverged means that a state does not descend from another.
var ErrDiverged = errors.New("the lineages have diverged")

// Position identifies a state. Every state descends from the zero Position.
type Position struct {
	Branch uint64 // the name; 0 until it has one
	Length uint64
}

// Layout lists the stored fields.
func (p *Position) Layout(c *fields.Codec) { c.Uint(&p.Branch, &p.Length) }

// Lineage is a part of a replicated state. It is empty, and counts nothing, until Name is called.
type Lineage struct {
	ends []Position // of the branches, oldest first
	term uint64     // the only one that may lengthen the last branch once it is named; 0 for none
}

// IsEmpty reports whether l has no branch.
func (l Lineage) IsEmpty() bool { return len(l.ends) == 0 }

// Position returns the position of the current state.
func (l Lineage) Position() Position {
	if l.IsEmpty() {
		return Position{}
	}
	return l.ends[len(l.ends)-1]
}

// Contains reports whether the current state is that at p, or descends from it.
func (l Lineage) Contains(p Position) bool {
	if p.Branch == 0 {
		return p.Length == 0
	}
	i := l.find(p.Branch)
	return i >= 0 && l.ends[i].Length >= p.Length
}

func (l Lineage) find(branch uint64) int {
	return slices.IndexFunc(l.ends, func(end Position) bool { return end.Branch == branch })
}

// Advance counts a change that was logged in a term. l must not be empty.
func (l *Lineage) Advance(term uint64) {
	if term != l.term && l.Position().Branch != 0 {
		l.add(Position{})
	}
	l.term = term
	l.ends[len(l.ends)-1].Length++
}

// EndBranch makes the next change begin a branch. The terms of a copied Lineage are those of another cluster.
func (l *Lineage) EndBranch() { l.term = 0 }

// NeedsName reports whether Name must be called before the state is copied. A passive state begins no lineage,
// because it may be waiting for that of its primary.
func (l Lineage) NeedsName(passive bool) bool {
	if l.IsEmpty() {
		return !passive
	}
	return l.Position().Branch == 0
}

// Name gives the last branch a random name that was logged in a term. NeedsName must be true.
func (l *Lineage) Name(branch, term uint64) {
	if l.IsEmpty() {
		l.add(Position{})
	}
	l.ends[len(l.ends)-1].Branch, l.term = branch, term
}

// LastBranch returns the part of l that Extend needs for a Lineage that ends in the same branch.
func (l Lineage) LastBranch() Lineage {
	return Lineage{ends: slices.Clone(l.ends[max(0, len(l.ends)-1):])}
}

// Extend moves l to the position of a Lineage that contains l's position.
func (l *Lineage) Extend(later Lineage) {
	if later.IsEmpty() {
		return
	}
	l.ends = l.ends[:max(0, l.find(later.ends[0].Branch))]
	l.add(later.ends...)
	l.EndBranch()
}

func (l *Lineage) add(ends ...Position) {
	l.ends = append(l.ends, ends...)
	l.ends = l.ends[max(0, len(l.ends)-branchesMax):]
}

// Layout lists the stored fields.
func (l *Lineage) Layout(c *fields.Codec) {
	c.Uint(&l.term)
	c.List(&l.ends, (*Position).Layout)
	c.Require(len(l.ends) <= branchesMax)
}
