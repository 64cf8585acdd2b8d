package raftgroup

import (
	"encoding/binary"
	"errors"

	"warren/cluster/wire"
	"warren/internal/fields"
)

// Report is what a node says of its replica of a group.
type Report struct {
	exists  bool // it has, or had, one
	Healthy bool // it is open, whole, and not being rebuilt
	Leads   bool // it leads in term, under a lease
	Term    uint64
	last    uint64   // its newest entry; read before leads was looked at again
	Voters  []string // of the newest configuration that it knows
}

// LastIndex is the replica's newest entry.
func (r Report) LastIndex() uint64 { return r.last }

// votersMax bounds the voters that a report names.
const votersMax = 255

// ErrNotOpen says that nobody knows what a replica has promised.
var ErrNotOpen = errors.New("the replica is not open")

// Report fails between two runs of Raft, which knows the term.
func (g *Group) Report() (Report, error) {
	run := g.raft.Load()
	if run == nil {
		return Report{}, ErrNotOpen
	}
	r := Report{exists: true, Healthy: g.health.MayLead(), Term: run.CurrentTerm(), Voters: run.voters()}
	// Nothing is sent to a follower before it is in the log, or on its way there, and a
	// term is led once: what was sent in it by now is at or below last.
	term, leads := run.leaderTerm()
	r.last = max(run.LastIndex(), run.sent.Load())
	if now, still := run.leaderTerm(); leads && still && now == term && g.Lease() {
		r.Term, r.Leads = term, true
	}
	return r, nil
}

// Encode makes bytes of the report.
func (r Report) Encode() []byte {
	b := fields.AppendBool(fields.AppendBool(fields.AppendBool(nil, r.exists), r.Healthy), r.Leads)
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.Term), r.last)
	b = binary.AppendUvarint(b, uint64(len(r.Voters)))
	for _, v := range r.Voters {
		b = fields.AppendString(b, v)
	}
	return b
}

// Decode reads what Encode has written.
func (r *Report) Decode(b []byte) error {
	d := wire.Decode(b)
	*r = Report{exists: d.Bool(), Healthy: d.Bool(), Leads: d.Bool(), Term: d.Uint(), last: d.Uint()}
	for n := min(d.Uint(), votersMax); n > 0 && d.Err() == nil; n-- {
		r.Voters = append(r.Voters, d.Text())
	}
	return d.End()
}
