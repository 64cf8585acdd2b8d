package transport

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/internal/tick"
)

// A commit needs only a majority. A voter that responds after a majority has the entries is spare: no commit
// waits for it. Its response is withheld from Raft, so that Raft's next request carries all entries
// that arrived meanwhile. That takes one write, one sync and one round trip instead of one per entry.
//
// This is safe: Raft merely sees a slower response, and still commits only what a majority has synced. If
// another voter fails or is slow, the spare one gets the entries after spareDelay, and is the first to have them.
// It then stops being spare.
const (
	// spareDelay is how long a commit, or a client that reads from followers, can wait for a spare voter's entries.
	spareDelay = 8 * time.Millisecond
	// spareInterval is how often entries that nobody waits for are sent to a spare voter. They leave with the first entry
	// after each tick, so that the voter competes for that entry, and stops being spare if it is the faster one.
	spareInterval = tick.Base
	// spareLagTicks is the number of those ticks after which the entries leave in any case.
	spareLagTicks = 2
	// spareEntries and spareBytes end the delay early. Raft sends up to 16 entries per request.
	spareEntries = 12
	spareBytes   = 512 << 10
	// skipDelayFor is how long no voter is spare after SkipDelay: the duration of a leadership transfer.
	skipDelayFor = ElectionMax
	// expediteFor is how long Expedite has an effect on later entries, and keepsUpEntries how far behind the majority a
	// voter may be meanwhile without becoming spare. A slower one needs large requests to keep up.
	expediteFor    = 300 * time.Millisecond
	keepsUpEntries = 3
	// nonvoterSilenceMax is the time without a response after which a non-voter is assumed to have been removed.
	nonvoterSilenceMax = 5 * time.Second
)

// spareTracker tracks which followers of a leader are spare.
type spareTracker struct {
	mu             sync.Mutex
	followers      map[string]*followerStatus
	lastIndex      uint64 // the last index of the leader's log
	bytes          uint64 // the total size of the entries passed to the log
	flushIndex     uint64 // see flush
	noDelayUntil   time.Time
	expeditedUntil time.Time
	majorityIndex  uint64      // the last entry that needs no further follower for its commit
	overdue        *time.Timer // calls flushAll; nil until it is needed
	overdueArmed   bool
}

// followerStatus is the result of a follower's last response.
type followerStatus struct {
	term, match uint64
	ackedAt     time.Time
	spare       bool
	startBytes  uint64        // spareTracker.bytes when its request started
	wake        chan struct{} // cap 1: ends the delay
}

// SkipDelay implements raftgroup.Transport.
func (t *Transport) SkipDelay() {
	s := &t.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noDelayUntil = time.Now().Add(skipDelayFor)
	t.idle.probes.Notify()
	for _, f := range s.followers {
		await.Wake(f.wake)
	}
}

// Expedite implements raftgroup.Transport.
func (t *Transport) Expedite(index uint64) {
	s := &t.spares
	s.mu.Lock()
	s.expeditedUntil = time.Now().Add(expediteFor)
	s.mu.Unlock()
	s.flush(index)
}

// Replicated implements raftgroup.Transport.
func (t *Transport) Replicated(term uint64) uint64 {
	s := &t.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	lowestMatch := uint64(math.MaxUint64)
	for _, f := range s.followers {
		if f.term == term {
			lowestMatch = min(lowestMatch, f.match)
		}
	}
	return lowestMatch
}

// delayIfSpare is called when a follower has accepted a request, and sleeps if the follower is spare.
// startBytes is the result of beginRequest when the request started.
func (t *Transport) delayIfSpare(to string, a *raft.AppendEntriesRequest, startBytes uint64) {
	if t.Voters == nil {
		return
	}
	wake := t.spares.recordAck(to, t.Node, a, startBytes, t.Voters())
	if wake == nil || t.sendAhead.hasPending(to) { // Raft must first collect the responses to the requests sent ahead
		return
	}
	due := tick.Next(time.Now(), spareInterval).Add((spareLagTicks - 1) * spareInterval)
	if t.FollowerReads {
		due = time.Now().Add(spareDelay)
	}
	t.sleepUntil(due, wake)
}

// beginRequest ends the delays that have passed a tick, if a request has an entry that the followers can compete for. It
// returns the total size of the entries passed to the log so far.
func (s *spareTracker) beginRequest(a *raft.AppendEntriesRequest) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.followers {
		if f.spare && len(a.Entries) > 0 && time.Now().After(tick.Next(f.ackedAt, spareInterval)) {
			await.Wake(f.wake)
		}
	}
	return s.bytes
}

// recordAck records that a follower has accepted a request. If the response should be delayed, it returns the
// channel that ends the delay early.
func (s *spareTracker) recordAck(to, leader string, a *raft.AppendEntriesRequest, startBytes uint64, voters []string) (wake <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if len(s.followers) >= len(voters) { // a removed follower would hold back Replicated
		maps.DeleteFunc(s.followers, func(id string, f *followerStatus) bool {
			return !slices.Contains(voters, id) && now.Sub(f.ackedAt) > nonvoterSilenceMax
		})
	}
	f := s.followers[to]
	if f == nil {
		if s.followers == nil {
			s.followers = map[string]*followerStatus{}
		}
		f = &followerStatus{wake: make(chan struct{}, 1)}
		s.followers[to] = f
	}
	f.term, f.match, f.startBytes, f.ackedAt = a.Term, a.Entries[len(a.Entries)-1].Index, startBytes, now
	ackedByOthers := 0
	for _, id := range voters {
		// Raft may not have seen a spare follower's response yet.
		if o := s.followers[id]; id == leader || id != to && o != nil && !o.spare && o.term == f.term && o.match >= f.match {
			ackedByOthers++
		}
	}
	if slices.Contains(voters, to) && ackedByOthers+1 > len(voters)/2 && f.match > s.majorityIndex {
		s.majorityIndex, s.overdueArmed = f.match, false
		s.watchCommit()
	}
	isExpedited := now.Before(s.expeditedUntil) && s.majorityIndex <= f.match+keepsUpEntries
	f.spare = ackedByOthers > len(voters)/2 && slices.Contains(voters, to) && now.After(s.noDelayUntil) && !isExpedited
	if !f.spare || f.match < s.flushIndex || s.hasFullBatch(f) || len(a.Entries) >= spareEntries { // Raft may have more entries waiting
		return nil
	}
	select {
	case <-f.wake: // discards a signal left from an earlier delay
	default:
	}
	return f.wake
}

// recordAppend records entries that are passed to the leader's log.
func (s *spareTracker) recordAppend(entries []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastIndex = entries[len(entries)-1].Index
	s.majorityIndex = min(s.majorityIndex, entries[0].Index-1) // the log may have been truncated since the last term
	s.watchCommit()
	for _, e := range entries {
		s.bytes += uint64(len(e.Data))
	}
	for _, f := range s.followers {
		if f.spare && s.hasFullBatch(f) {
			await.Wake(f.wake)
		}
	}
}

// watchCommit makes sure that the spare followers get all entries if the others do not complete a majority for the next
// one within spareDelay. s.mu must be held.
func (s *spareTracker) watchCommit() {
	if s.overdueArmed || len(s.followers) == 0 {
		return
	}
	if s.overdue == nil {
		s.overdue = time.AfterFunc(spareDelay, s.flushAll)
	}
	s.overdueArmed = s.majorityIndex < s.lastIndex
	if s.overdueArmed {
		s.overdue.Reset(spareDelay)
	} else {
		s.overdue.Stop()
	}
}

func (s *spareTracker) flushAll() {
	s.mu.Lock()
	s.overdueArmed = false
	last := s.lastIndex
	s.mu.Unlock()
	s.flush(last)
}

// flush ends the delay of the spare followers until they have an entry.
func (s *spareTracker) flush(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushIndex = max(s.flushIndex, index)
	for _, f := range s.followers {
		if f.match < index {
			await.Wake(f.wake)
		}
	}
}

func (s *spareTracker) leaderIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastIndex
}

// skipsDelays reports whether SkipDelay is in effect.
func (s *spareTracker) skipsDelays() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.noDelayUntil)
}

// hasFullBatch reports whether enough entries wait for a follower to justify a request. s.mu must be held.
func (s *spareTracker) hasFullBatch(f *followerStatus) bool {
	return s.lastIndex >= f.match+spareEntries || s.bytes-f.startBytes >= spareBytes
}

// isSpare reports whether a follower is spare in a term.
func (s *spareTracker) isSpare(id string, term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[id]
	return f != nil && f.spare && f.term == term
}
