package transport

// Resign makes the transport drop this node's entries and heartbeats of a term in which it leads. The followers then
// elect another leader, and this node lets them campaign first. It returns false if the node has resigned already.
//
// This is safe because Raft and the followers cannot tell it from a network that loses the requests. The lease expires
// before their promises do, as in a partition. It also works while Raft's main loop is blocked.
func (p *VotePromise) Resign(term uint64) bool {
	if p.resignedTerm.Swap(term) == term {
		return false
	}
	p.storeNow(&p.failedAt)
	return true
}

func (p *VotePromise) hasResigned(term uint64) bool {
	return term != 0 && term == p.resignedTerm.Load()
}
