package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// progressAgeMax is how long a follower's success counts as evidence that it replicates.
const progressAgeMax = probeInterval + 2*time.Second

// progress is the outcome of a leader's latest replication request to each follower. Heartbeats do
// not count: a follower that accepts no entries still accepts them.
type progress struct {
	mu        sync.Mutex
	followers map[string]replicationResult
}

type replicationResult struct {
	term        uint64
	match       uint64    // the follower's log matches the leader's up to here
	commit      uint64    // the commit index of the request, if that was an accepted probe; see doubt
	installing  uint64    // the index of the snapshot that is being sent, or has just been installed; otherwise 0
	unreachable bool      // the request failed
	acceptedAt  time.Time // zero if the request failed or was refused
}

func (t *Transport) recordProgress(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse, err error) {
	p := &t.progress
	p.mu.Lock()
	old, result := p.followers[to], replicationResult{term: a.Term, unreachable: err != nil}
	switch {
	case err == nil && r.Success:
		result.match, result.acceptedAt = a.PrevLogEntry+uint64(len(a.Entries)), time.Now()
		if len(a.Entries) == 0 {
			result.commit = a.LeaderCommitIndex
		}
	case old.term == a.Term && err == nil:
		result.match = min(old.match, r.LastLog)
	case old.term == a.Term:
		result.match = old.match
	}
	p.setLocked(to, result)
	p.mu.Unlock()
	t.recordStored(to, result.match)
	if err == nil && !r.Success && r.Term == a.Term && old.term == a.Term && r.LastLog < old.match {
		t.Log.Warn("a follower lacks entries that it had acknowledged: its replica is being rebuilt, or its data directory was restored from an old copy",
			"peer", to, "acknowledged", old.match, "last_index", r.LastLog)
	}
}

func (p *progress) setLocked(follower string, r replicationResult) {
	if p.followers == nil {
		p.followers = map[string]replicationResult{}
	}
	if r.term >= p.followers[follower].term { // a request of an earlier term can end late
		p.followers[follower] = r
	}
}

// recordSnapshot records that a follower is being sent a snapshot, or that the attempt has failed.
func (p *progress) recordSnapshot(follower string, q *raft.InstallSnapshotRequest, hasFailed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	o := p.followers[follower]
	if q.Term != o.term {
		o = replicationResult{term: q.Term}
	}

	o.installing = q.LastLogIndex
	if hasFailed {
		o.installing, o.acceptedAt = 0, time.Time{}
	}
	p.setLocked(follower, o)
}

// OldestNeeded implements raftgroup.Transport.
func (t *Transport) OldestNeeded(follower string, term uint64) (index uint64, isKnown bool) {
	t.progress.mu.Lock()
	defer t.progress.mu.Unlock()

	o := t.progress.followers[follower]
	switch {
	case o.term != term:
		return 0, false
	case o.installing > 0:
		return o.installing, true
	}
	return o.match, !o.acceptedAt.IsZero()
}

// findAccepted returns when a follower accepted the same probe, if that was its last request.
func (p *progress) findAccepted(follower string, a *raft.AppendEntriesRequest) (at time.Time, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.followers[follower]
	return o.acceptedAt, o.term == a.Term && o.match == a.PrevLogEntry && o.commit >= a.PrevLogEntry
}

// doubt records that a follower may have failed or restarted, so that its next probe is sent at once.
func (p *progress) doubt(follower string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, known := p.followers[follower]
	if known {
		o.commit = 0
		p.followers[follower] = o
	}
}

// Progress returns how far a follower's log matches this leader's. isReplicating is true only if the follower
// has accepted the latest replication request of the term, and did so recently.
func (t *Transport) Progress(follower string, term uint64) (match uint64, isReplicating bool) {
	t.progress.mu.Lock()
	defer t.progress.mu.Unlock()
	o := t.progress.followers[follower]
	return o.match, o.term == term && !o.acceptedAt.IsZero() && time.Since(o.acceptedAt) < progressAgeMax
}
