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
