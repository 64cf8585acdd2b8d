package raftgroup

import (
	"errors"

	"warren/internal/fields"
)

// Report describes a node's replica of a group.
type Report struct {
	exists    bool // the node has, or had, a replica
	Healthy   bool // it is open, undamaged, and not being rebuilt
	Leads     bool // it leads in Term, with a lease
	Term      uint64
	lastIndex uint64   // read before leadership was checked again
	Voters    []string // in its latest configuration
}

// LastIndex returns the replica's last index.
func (r Report) LastIndex() uint64 { return r.lastIndex }

// votersMax limits the voters in a report.
const votersMax = 255

// ErrNotOpen means that the replica's term and vote are unknown, because it is not open.
var ErrNotOpen = errors.New("the replica is not open")

// Report returns the replica's state. It fails between two runs of Raft, because only Raft knows the term.
func (g *Group) Report() (Report, error) {
	run := g.raft.Load()
	if run == nil {
		return Report{}, ErrNotOpen
	}
	r := Report{exists: true, Healthy: g.health.MayLead(), Term: run.CurrentTerm(), Voters: run.voters()}
	// No entry is sent to a follower before it is in the log or in run.lastSentAhead, and a node leads a term
	// only once. If this node leads the same term before and after r.lastIndex is read, r.lastIndex covers
	// every entry sent in that term.
	term, leads := run.leaderTerm()
	r.lastIndex = max(run.LastIndex(), run.lastSentAhead.Load())
	if currentTerm, stillLeads := run.leaderTerm(); leads && stillLeads && currentTerm == term && g.Lease() {
		r.Term, r.Leads = term, true
	}
	return r, nil
}

// Layout lists the fields that a node reports.
func (r *Report) Layout(c *fields.Codec) {
	c.Bool(&r.exists, &r.Healthy, &r.Leads)
	c.Uint(&r.Term, &r.lastIndex)
	c.Texts(&r.Voters)
	c.Require(len(r.Voters) <= votersMax)
}
