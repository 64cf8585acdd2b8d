package raftgroup

import (
	"slices"
	"time"

	"warren/internal/fields"
)

// Presence is what a node can contribute to a group's first election after a start.
type Presence uint8

// The values are sent between nodes.
const (
	// Unreachable means that the node is not connected.
	Unreachable Presence = iota
	// Opening means that the node runs, but cannot describe its replica yet.
	Opening
	// Ineligible means that the node has no replica that could lead.
	Ineligible
	// started means that the replica can lead, and has had no leader since it was opened.
	started
	// running means that the replica can lead, and has had a leader.
	running
)

// Position is a node's response to a survey; see firstElection.
type Position struct {
	Presence Presence
	leads    bool
	last     entryID
	waitFor  time.Duration // how much longer the replica waits for unreachable nodes
	resumed  resumption    // zero unless this replica won its first election
}

// resumption is the point from which a group continued after a start.
type resumption struct {
	term uint64  // of the first leader
	last entryID // the end of that leader's log when it was elected
}

// isBefore reports whether a log that ends with e is less recent than one that ends with other, by Raft's rule.
func (e entryID) isBefore(other entryID) bool {
	return e.term < other.term || e.term == other.term && e.index < other.index
}

// Position describes this replica for a survey.
func (g *Group) Position() Position {
	p := Position{Presence: Ineligible, waitFor: max(time.Until(g.env.AwaitNodesUntil), 0)}
	if resumed := g.first.won.Load(); resumed != nil {
		p.resumed = *resumed
	}
	r := g.raft.Load()
	if r == nil || !g.health.MayLead() || !slices.Contains(r.voters(), g.env.Node) {
		return p
	}
	index, term, err := g.stores.lastEntry()
	if err != nil {
		return p
	}
	p.Presence, p.last, p.leads = started, entryID{index, term}, r.transport.Promise().IsLeader()
	if g.hasHadLeader() {
		p.Presence = running
	}
	return p
}

// Layout lists the fields that a node reports.
func (p *Position) Layout(c *fields.Codec) {
	c.Uint(&p.Presence)
	c.Bool(&p.leads)
	c.Uint(&p.last.index, &p.last.term)
	c.Uint(&p.waitFor)
	c.Uint(&p.resumed.term, &p.resumed.last.index, &p.resumed.last.term)
}
