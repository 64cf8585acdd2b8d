package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/internal/elapsed"
	"warren/internal/pipeline"
)

// In Raft v1.8.0 a leader writes an entry to its disk before it sends it, so a confirm would take two
// sequential syncs. Instead, the transport sends entries ahead, as soon as Raft passes them to the leader's
// log. When Raft later replicates those entries, it gets the response to that earlier request.
//
// This is safe:
//
//   - Raft counts the leader as having an entry only once the leader's log has synced it, and sees the
//     followers' responses only after that, so the commit rule is unchanged.
//   - Followers may have an entry that the leader failed to store, or lost in a crash. Raft steps down when
//     its log fails, so in both cases the leader's term is over, and no other entry gets the same index in
//     that term. A later leader treats the entry like any other that was in flight when its leader failed.
//   - The follower's Raft rejects a request that overtakes another, or follows a lost one, since the previous
//     entry is missing. Raft's own request is then sent as usual.
const (
	// aheadRequestsMax limits the requests per follower that are ahead of Raft's own.
	aheadRequestsMax = pipeline.DepthMax
	// aheadQueueBytesMax is the size of a follower's send queue above which no entries are sent ahead to it.
	// Such a slow follower gets larger batches through Raft's own requests.
	aheadQueueBytesMax = windowBytesMax
)

// sendAheadTracker tracks the entries that were sent to followers before Raft replicated them.
type sendAheadTracker struct {
	mu        sync.Mutex
	followers map[string]*aheadFollower
}

// aheadFollower is the state of a follower that has all of this leader's entries of its term, or will have
// them when the requests in flight arrive.
type aheadFollower struct {
	term     uint64
	lastSent uint64         // the newest entry sent; 0 if unknown
	requests []aheadRequest // requests whose responses Raft has not used yet
}

// aheadRequest is a request that was sent ahead. Its response may have arrived.
type aheadRequest struct {
	*rpc.PendingCall
	sentAt  elapsed.Instant
	timeout time.Duration
	prev    uint64 // the index before the first entry
	// onSuccess is recorded as accepted if the request succeeds. It has no entries, and its previous entry is
	// the last entry that was sent.
	onSuccess raft.AppendEntriesRequest
}

// SendAhead implements raftgroup.Transport.
func (t *Transport) SendAhead(entries []*raft.Log, commit uint64) {
	t.spares.recordAppend(entries)
	t.idle.probes.Notify()
	if countFitting(entries, windowBytesMax) < len(entries) || t.Votes.hasResigned(entries[0].Term) || t.Votes.withholds.Load() {
		return
	}
	prev, last := entries[0].Index-1, entries[len(entries)-1]
	a := raft.AppendEntriesRequest{
		RPCHeader: t.header(), Term: last.Term, PrevLogEntry: prev, PrevLogTerm: last.Term,
		LeaderCommitIndex: min(commit, prev), Entries: entries,
	}
	var body []byte
	var data [][]byte
	s := &t.sendAhead
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, f := range s.followers {
		if f.term != a.Term || f.lastSent != prev || len(f.requests) >= aheadRequestsMax || t.spares.isSpare(id, a.Term) {
			continue
		}
		if body == nil {
			body, data = encodeAppend(&a)
		}
		q := aheadRequest{sentAt: elapsed.Now(), timeout: dataTimeout(sumBytes(entries)), prev: prev, onSuccess: a}
		q.onSuccess.PrevLogEntry, q.onSuccess.Entries = last.Index, nil
		if q.PendingCall = t.Client.TrySend(id, port.RoleData, t.head(), body, data, aheadQueueBytesMax); q.PendingCall != nil {
			f.lastSent = last.Index
			f.requests = append(f.requests, q)
		}
	}
}

// useAheadResponse serves a request from Raft with the response to a request that was sent ahead. If it
// returns true, it has truncated a.Entries to those that the follower has, and Raft then sends the rest.
func (t *Transport) useAheadResponse(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) bool {
	q, ok := t.sendAhead.take(to, a)
	if !ok {
		return false
	}
	ctx, cancel := t.context(elapsed.Until(q.sentAt.Add(q.timeout)))
	defer cancel()
	if err := t.awaitResponse(ctx, to, q.PendingCall, &q.onSuccess, q.sentAt, r); err != nil || !r.Success {
		t.sendAhead.reset(to)
		return false
	}
	a.Entries = a.Entries[:q.onSuccess.PrevLogEntry-q.prev]
	return true
}

// take removes and returns the oldest request sent ahead to a follower, if it is a prefix of a.
func (s *sendAheadTracker) take(to string, a *raft.AppendEntriesRequest) (q aheadRequest, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	if f == nil || len(f.requests) == 0 {
		return q, false
	}
	q = f.requests[0]
	if q.onSuccess.Term != a.Term || q.prev != a.PrevLogEntry || q.onSuccess.PrevLogEntry-q.prev > uint64(len(a.Entries)) {
		f.reset()
		return q, false
	}
	f.requests = slices.Delete(f.requests, 0, 1)
	return q, true
}

// recordSent records that Raft's own request was sent to a follower. Later entries may be sent ahead.
func (s *sendAheadTracker) recordSent(to string, a *raft.AppendEntriesRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	if f == nil {
		if s.followers == nil {
			s.followers = map[string]*aheadFollower{}
		}
		f = new(aheadFollower)
		s.followers[to] = f
	}
	f.reset()
	if last := a.Entries[len(a.Entries)-1]; last.Term == a.Term {
		f.term, f.lastSent = a.Term, last.Index
	}
}

// hasPending reports whether a follower has requests whose responses Raft has not used yet.
func (s *sendAheadTracker) hasPending(to string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	return f != nil && len(f.requests) > 0
}

// reset is called when a follower may lack entries that it was sent.
func (s *sendAheadTracker) reset(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.followers[to]; f != nil {
		f.reset()
	}
}

func (f *aheadFollower) reset() {
	for _, q := range f.requests {
		q.Discard()
	}
	*f = aheadFollower{}
}
