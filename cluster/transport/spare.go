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
// Then it is spare no more, and the commit has waited for spareDelay at most.
const (
	// spareDelay is how long entries gather for a spare voter.
	spareDelay = 8 * time.Millisecond
	// spareEntries and spareBytes are how much gathers at most. Raft sends 16 entries at once.
	spareEntries = 12
	spareBytes   = 512 << 10
	// skipDelayFor is how long no voter is spare after Hurry: as long as a leadership changes hands.
	skipDelayFor = ElectionMax
)

// spareTracker knows which followers of a leader are spare.
type spareTracker struct {
	mu           sync.Mutex
	followers    map[string]*followerStatus
	newest       uint64 // entry of the leader's log
	bytes        uint64 // of all entries that it was given
	noDelayUntil time.Time
}

// followerStatus is what a follower has answered last.
type followerStatus struct {
	term, match uint64
	spare       bool
	startBytes  uint64        // spares.bytes when its request began
	wake        chan struct{} // cap 1: it need rest no longer
}

// Hurry is raftgroup.Transport's.
func (t *Transport) Hurry() {
	s := &t.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noDelayUntil = time.Now().Add(skipDelayFor)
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
			all = min(all, f.match)
		}
	}
	return all
}

// delayIfSpare hears that a follower has the entries of a request that began at a mark.
func (t *Transport) delayIfSpare(to string, a *raft.AppendEntriesRequest, mark uint64) {
	if t.Voters == nil {
		return
	}
	wake := t.spares.recordAck(to, t.Node, a, mark, t.Voters())
	if wake == nil || t.ahead.hasPending(to) { // Raft asks for those answers first
		return
	}
	delay := time.NewTimer(spareDelay)
	defer delay.Stop()
	select {
	case <-delay.C:
	case <-wake:
	case <-t.closed:
	}
}

// mark is for answered, from when a request begins.
func (s *spareTracker) mark() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// recordAck notes that a follower has the entries of a request. If it may rest, the answer is
// what ends that early.
func (s *spareTracker) recordAck(to, leader string, a *raft.AppendEntriesRequest, mark uint64, voters []string) (wake <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	if f == nil {
		if s.followers == nil {
			s.followers = map[string]*followerStatus{}
		}
		f = &followerStatus{wake: make(chan struct{}, 1)}
		s.followers[to] = f
	}
	f.term, f.match, f.startBytes = a.Term, a.Entries[len(a.Entries)-1].Index, mark
	others := 0
	for _, id := range voters {
		// Raft may not have heard yet what a spare one has.
		if o := s.followers[id]; id == leader || id != to && o != nil && !o.spare && o.term == f.term && o.match >= f.match {
			others++
		}
	}
	f.spare = others > len(voters)/2 && slices.Contains(voters, to) && time.Now().After(s.noDelayUntil)
	if !f.spare || s.hasFullBatch(f) || len(a.Entries) >= spareEntries { // then Raft may have cut it short
		return nil
	}
	select {
	case <-f.wake: // of an earlier rest
	default:
	}
	return f.wake
}

// recordAppend notes entries that the leader's log is given.
func (s *spareTracker) recordAppend(entries []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = entries[len(entries)-1].Index
	for _, e := range entries {
		s.bytes += uint64(len(e.Data))
	}
	for _, f := range s.followers {
		if f.spare && s.hasFullBatch(f) {
			await.Wake(f.wake)
		}
	}
}

// hasFullBatch reports whether so much waits for a follower that it is worth a request. Runs with mu held.
func (s *spareTracker) hasFullBatch(f *followerStatus) bool {
	return s.newest >= f.match+spareEntries || s.bytes-f.startBytes >= spareBytes
}

// isSpare reports whether a follower is spare in a term.
func (s *spareTracker) isSpare(id string, term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[id]
	return f != nil && f.spare && f.term == term
}
