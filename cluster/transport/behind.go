package transport

import (
	"slices"
	"sync"
)

// laggingCandidates holds the nodes that requested a pre-vote in the given term with a shorter log than this
// node's. Voters take turns to campaign, and this node need not wait for the turns of these nodes, which are
// unlikely to get its vote. The set affects which node campaigns first, and whether a non-voter must
// campaign, but never the result of a vote.
type laggingCandidates struct {
	mu   sync.Mutex
	term uint64
	ids  []string
}

// recordIfBehind adds a candidate to the set if its log is shorter than this node's.
func (p *VotePromise) recordIfBehind(id string, lastIndex uint64) {
	r := p.Raft.Load()
	if r == nil || r.LastIndex() <= lastIndex {
		return
	}
	if p.laggingCandidates.add(r.CurrentTerm(), id) && p.OnBehind != nil {
		p.OnBehind()
	}
}

// IsBehind reports whether a node has requested a pre-vote in term with a shorter log.
func (p *VotePromise) IsBehind(id string, term uint64) bool {
	b := &p.laggingCandidates
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.term == term && slices.Contains(b.ids, id)
}

// add reports whether id is new.
func (b *laggingCandidates) add(term uint64, id string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.term != term {
		b.term, b.ids = term, nil
	}
	if slices.Contains(b.ids, id) {
		return false
	}
	b.ids = append(b.ids, id)
	return true
}
