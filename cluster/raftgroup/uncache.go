package raftgroup

// uncacher is a log whose newest entries can leave memory before they have to. A log.bolt is none.
type uncacher interface{ Uncache(upTo uint64) }

// uncache lets entries leave memory that are applied here, and that all followers have. Raft
// reads the last of them once more, for its term. Only who applies entries calls it.
func (g *Group) uncache(applied uint64) {
	log, ok := g.stores.log.(uncacher)
	r := g.raft.Load()
	if !ok || r == nil {
		return
	}
	if term, leads := r.leaderTerm(); leads {
		applied = min(applied, r.transport.Replicated(term))
	}
	r.transport.Recycle(applied-1, log.Uncache, r.CurrentTerm)
}
