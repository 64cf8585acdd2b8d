package transport

import (
	"sync"
	"time"
)

// laggingCandidates holds the nodes that requested a pre-vote in the given term with a shorter log than this
// node's. Voters take turns to campaign, and this node need not wait for the turns of these nodes, which are
// unlikely to get its vote. The set affects which node campaigns first, and whether a non-voter must
// campaign, but never the result of a vote.
type laggingCandidates struct {
	mu          sync.Mutex
	term        uint64
	requestedAt map[string]time.Duration // by node: its last request, relative to VotePromise.start
}

// recordIfBehind adds a candidate to the set if its log is shorter than this node's.
func (p *VotePromise) recordIfBehind(id string, lastIndex uint64) {
	r := p.Raft.Load()
	if r == nil || r.LastIndex() <= lastIndex {
		return
	}
	term := r.CurrentTerm()
	wasBehind := p.IsBehind(id, term)
	p.laggingCandidates.add(term, id, time.Since(p.start))
	if !wasBehind && p.OnBehind != nil {
		p.OnBehind()
	}
}

// IsBehind reports whether a node has requested a pre-vote in term with a shorter log. A request does not count if the
// leader has outlasted that election, because the node may have caught up since.
func (p *VotePromise) IsBehind(id string, term uint64) bool {
	b := &p.laggingCandidates
	b.mu.Lock()
	defer b.mu.Unlock()
	at, requested := b.requestedAt[id]
	return requested && b.term == term && time.Duration(p.lastContact.Load()) < at+ElectionMax
}

func (b *laggingCandidates) add(term uint64, id string, at time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.term != term || b.requestedAt == nil {
		b.term, b.requestedAt = term, map[string]time.Duration{}
	}
	b.requestedAt[id] = at
}
