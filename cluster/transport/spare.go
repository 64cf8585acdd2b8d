package transport

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
)

// A commit needs a majority, not all. A voter that answers when a majority has the entries
// already is spare: nobody waits for it. Its answer is kept from Raft for a moment, so that Raft's
// next request has all that came meanwhile. That takes one write, one sync and one round trip
// instead of one for each entry.
//
// That is safe: to Raft it is an answer that takes longer. It commits what a majority has synced,
// as ever. If another voter fails or is slow, the spare one is the first to have the next entries.
// Then it is spare no more, and the commit has waited for spareRest at most.
const (
	// spareRest is how long entries gather for a spare voter.
	spareRest = 8 * time.Millisecond
	// spareEntries and spareBytes are how much gathers at most. Raft sends 16 entries at once.
	spareEntries = 12
	spareBytes   = 512 << 10
	// hurryFor is how long no voter is spare after Hurry: as long as a leadership changes hands.
	hurryFor = ElectionMax
)

// spares knows which followers of a leader are spare.
type spares struct {
	mu        sync.Mutex
	followers map[string]*standing
	newest    uint64 // entry of the leader's log
	bytes     uint64 // of all entries that it was given
	hurried   time.Time
}

// standing is what a follower has answered last.
type standing struct {
	term, has uint64
	spare     bool
	from      uint64        // spares.bytes when its request began
	wake      chan struct{} // cap 1: it need rest no longer
}

// Hurry is raftgroup.Transport's.
func (t *Transport) Hurry() {
	s := &t.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hurried = time.Now().Add(hurryFor)
	for _, f := range s.followers {
		await.Wake(f.wake)
	}
}

// Replicated is raftgroup.Transport's.
func (t *Transport) Replicated(term uint64) uint64 {
	s := &t.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	all := uint64(math.MaxUint64)
	for _, f := range s.followers {
		if f.term == term {
			all = min(all, f.has)
		}
	}
	return all
}

// restIfSpare hears that a follower has the entries of a request that began at a mark.
func (t *Transport) restIfSpare(to string, a *raft.AppendEntriesRequest, mark uint64) {
	if t.Voters == nil {
		return
	}
	wake := t.spares.answered(to, t.Node, a, mark, t.Voters())
	if wake == nil || t.ahead.has(to) { // Raft asks for those answers first
		return
	}
	rest := time.NewTimer(spareRest)
	defer rest.Stop()
	select {
	case <-rest.C:
	case <-wake:
	case <-t.ended:
	}
}

// mark is for answered, from when a request begins.
func (s *spares) mark() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// answered notes that a follower has the entries of a request. If it may rest, the answer is
// what ends that early.
func (s *spares) answered(to, leader string, a *raft.AppendEntriesRequest, mark uint64, voters []string) (wake <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	if f == nil {
		if s.followers == nil {
			s.followers = map[string]*standing{}
		}
		f = &standing{wake: make(chan struct{}, 1)}
		s.followers[to] = f
	}
	f.term, f.has, f.from = a.Term, a.Entries[len(a.Entries)-1].Index, mark
	others := 0
	for _, id := range voters {
		// Raft may not have heard yet what a spare one has.
		if o := s.followers[id]; id == leader || id != to && o != nil && !o.spare && o.term == f.term && o.has >= f.has {
			others++
		}
	}
	f.spare = others > len(voters)/2 && slices.Contains(voters, to) && time.Now().After(s.hurried)
	if !f.spare || s.enough(f) || len(a.Entries) >= spareEntries { // then Raft may have cut it short
		return nil
	}
	select {
	case <-f.wake: // of an earlier rest
	default:
	}
	return f.wake
}

// gather notes entries that the leader's log is given.
func (s *spares) gather(entries []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = entries[len(entries)-1].Index
	for _, e := range entries {
		s.bytes += uint64(len(e.Data))
	}
	for _, f := range s.followers {
		if f.spare && s.enough(f) {
			await.Wake(f.wake)
		}
	}
}

// enough reports whether so much waits for a follower that it is worth a request. Runs with mu held.
func (s *spares) enough(f *standing) bool {
	return s.newest >= f.has+spareEntries || s.bytes-f.from >= spareBytes
}

// is reports whether a follower is spare in a term.
func (s *spares) is(id string, term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[id]
	return f != nil && f.spare && f.term == term
}
