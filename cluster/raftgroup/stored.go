package raftgroup

// AwaitStored waits briefly until all responsive voters have stored the committed entries. It reports whether this
// node has led the group meanwhile.
func (g *Group) AwaitStored() bool {
	r := g.raft.Load()
	term, leads := r.leaderTerm()
	if !leads {
		return false
	}
	r.transport.AwaitStored(term, r.CommitIndex(), r.voters())
	return r.CurrentTerm() == term
}

// ExpediteCommitted returns the commit index, and sends that entry to the spare followers. Call it before another group
// names that entry as a Cause, so that no replica of that group waits for a delayed request.
func (g *Group) ExpediteCommitted() (index uint64) {
	r := g.raft.Load()
	if r == nil {
		return 0
	}
	index = r.CommitIndex()
	r.transport.Expedite(index)
	return index
}
