package raftgroup

// uncacher is a log that can evict entries from its cache early. The Bolt log does not implement it.
type uncacher interface{ Uncache(upTo uint64) }

// uncache evicts from the log's cache the entries that this replica has applied and all followers have
// received. It keeps the last of them, because Raft reads that entry again for its term. Only the apply
// goroutine calls it.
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
