package transport

import (
	"slices"
	"sync"
)

// behindSet are those that asked in a term whether this node would vote for them, and have fewer
// entries than it has. They hardly get its vote, so that nobody has to wait for their turn. That
// decides who stands first, and whether a replica without a vote has to stand; never who is elected.
type behindSet struct {
	mu   sync.Mutex
	term uint64
	ids  []string
}

// recordIfBehind compares the log of a node that wants to stand with this node's.
func (p *VotePromise) recordIfBehind(id string, lastIndex uint64) {
	r := p.Raft.Load()
	if r == nil || r.LastIndex() <= lastIndex {
		return
	}
	if p.behind.add(r.CurrentTerm(), id) && p.MetBehind != nil {
		p.MetBehind()
	}
}

// IsBehind reports whether a node has asked for this one's vote in a term in vain.
func (p *VotePromise) IsBehind(id string, term uint64) bool {
	b := &p.behind
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.term == term && slices.Contains(b.ids, id)
}

// add reports whether id is new.
func (b *behindSet) add(term uint64, id string) bool {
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
