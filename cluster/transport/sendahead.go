package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/internal/pipeline"
)

// Raft v1.8.0 has a leader write an entry to its disk, and send it to the others only
// then. A confirm would take two syncs, one after the other. So entries are sent when
// Raft hands them to the leader's log, and what comes of that answers Raft's own request.
//
// That is safe:
//
//   - Raft counts the leader among those that have an entry once its log has synced it,
//     and asks for the others' answers no earlier. So it commits as ever.
//   - Followers may have an entry that its leader's disk refused, or that a crash took.
//     The leader's term is over then, since Raft steps down when its log refuses
//     something. So no other entry gets the same place in the same term. To a later
//     leader it is like any entry that was on its way when its leader ended.
//   - What overtakes another request, or comes after one that was lost, is refused by the
//     follower's Raft, since the entry before it is missing. Then Raft's own request goes
//     out as ever.
const (
	// aheadMax is how many requests are ahead of Raft's own at most, for each follower.
	aheadMax = pipeline.DepthMax
	// aheadPendingMax is how many bytes may wait for a follower that is sent something
	// ahead. One that does not keep up gets more at once, by Raft's own requests.
	aheadPendingMax = requestBytesMax
)

// sentAhead is what followers were sent before Raft asked for it.
type sentAhead struct {
	mu        sync.Mutex
	followers map[string]*aheadFollower
}

// aheadFollower is a follower that has what this leader has of its own term, or will have it
// when what is on its way arrives.
type aheadFollower struct {
	term uint64
	end  uint64         // the newest entry that was sent; 0: not known
	sent []aheadRequest // that Raft has not asked for
}

// aheadRequest is one on its way, or answered.
type aheadRequest struct {
	*rpc.Sent
	at      time.Time
	timeout time.Duration
	prev    uint64 // the entry before the first one
	// onSuccess is what a success says: that the follower has the last of the entries.
	onSuccess raft.AppendEntriesRequest
}

// SendAhead is raftgroup.Transport's.
func (t *Transport) SendAhead(entries []*raft.Log, commit uint64) {
	t.spares.recordAppend(entries)
	if countFitting(entries) < len(entries) {
		return
	}
	prev, last := entries[0].Index-1, entries[len(entries)-1]
	a := raft.AppendEntriesRequest{
		RPCHeader: t.header(), Term: last.Term, PrevLogEntry: prev, PrevLogTerm: last.Term,
		LeaderCommitIndex: min(commit, prev), Entries: entries,
	}
	var body []byte
	var data [][]byte
	s := &t.ahead
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, f := range s.followers {
		if f.term != a.Term || f.end != prev || len(f.sent) >= aheadMax || t.spares.isSpare(id, a.Term) {
			continue
		}
		if body == nil {
			body, data = encodeAppend(&a)
		}
		q := aheadRequest{at: time.Now(), timeout: dataTimeout(body, data), prev: prev, onSuccess: a}
		q.onSuccess.PrevLogEntry, q.onSuccess.Entries = last.Index, nil
		if q.Sent = t.Callers.SendNow(id, port.RoleData, t.head(), body, data, aheadPendingMax); q.Sent != nil {
			f.end = last.Index
			f.sent = append(f.sent, q)
		}
	}
}

// useAheadResponse answers a request of Raft's with what was sent ahead of it. true: the
// follower has the entries that are left in a. Raft asks for the rest then.
func (t *Transport) useAheadResponse(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) bool {
	q, ok := t.ahead.take(to, a)
	if !ok {
		return false
	}
	ctx, cancel := t.context(time.Until(q.at.Add(q.timeout)))
	defer cancel()
	if err := t.awaitResponse(ctx, to, q.Sent, &q.onSuccess, q.at, r); err != nil || !r.Success {
		t.ahead.reset(to)
		return false
	}
	a.Entries = a.Entries[:q.onSuccess.PrevLogEntry-q.prev]
	return true
}

// take is the oldest request to a follower that was sent ahead, if it has what Raft's begins with.
func (s *sentAhead) take(to string, a *raft.AppendEntriesRequest) (q aheadRequest, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	if f == nil || len(f.sent) == 0 {
		return q, false
	}
	q = f.sent[0]
	if q.onSuccess.Term != a.Term || q.prev != a.PrevLogEntry || q.onSuccess.PrevLogEntry-q.prev > uint64(len(a.Entries)) {
		f.reset()
		return q, false
	}
	f.sent = slices.Delete(f.sent, 0, 1)
	return q, true
}

// recordSent notes that a follower was sent entries by a request of Raft's own. What follows
// them may be sent ahead.
func (s *sentAhead) recordSent(to string, a *raft.AppendEntriesRequest) {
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
		f.term, f.end = a.Term, last.Index
	}
}

// hasPending reports whether a follower was sent something that Raft has not asked for.
func (s *sentAhead) hasPending(to string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[to]
	return f != nil && len(f.sent) > 0
}

// reset notes that a follower may not have what it was sent.
func (s *sentAhead) reset(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.followers[to]; f != nil {
		f.reset()
	}
}

func (f *aheadFollower) reset() {
	for _, q := range f.sent {
		q.Forget()
	}
	*f = aheadFollower{}
}
