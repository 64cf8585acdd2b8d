package transport

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Pacer limits the commit index in requests to a follower's Raft. It is owned by the goroutine that forwards
// requests to one run of Raft.
type Pacer struct {
	// CommitLimit returns the highest index up to commit that Raft may apply now.
	CommitLimit func(commit uint64) uint64
	// RepeatFor is how long after a leader's request Repeat may raise the commit index.
	RepeatFor time.Duration
	// Allowance, if set, returns how many bytes of requests may be kept for buffer reuse, at most limit. Any
	// goroutine may call it.
	Allowance func(limit int64) int64
	// Check, if set, is called with a leader's request before Limit, and rejects it by returning an error.
	// prev is the time at which the leader appended the request's previous entry, or the zero time.
	Check func(cmd any, prev time.Time) error
	// AppendTime, if set, returns when an entry of this replica's log was appended, or the zero time if that is
	// unknown. The replication goroutines call it.
	AppendTime func(index uint64) time.Time
	// Trim, if set, removes the entries of a request that the replica's snapshot covers. Raft cannot compare
	// them with its log, and does not need to.
	Trim func(a *raft.AppendEntriesRequest)
	// Snapshotting, if set, is a semaphore of capacity 1 that is held while Raft takes or installs a
	// snapshot. Raft v1.8.0 can do both concurrently, and treats the snapshot that finishes last as its
	// newest. If that is the older, local snapshot, Raft cannot find the term of the entry that precedes its
	// log, and as a leader it would resend the same snapshot to a follower forever.
	Snapshotting chan struct{}
	// Committed is an index that is committed, and up to which this log matched the leader's. It may
	// therefore be passed to Raft with any request, in any term. Other goroutines read it.
	Committed atomic.Uint64

	lastCommit  uint64                    // the commit index of the last request that Raft accepted
	heartbeat   raft.AppendEntriesRequest // has the leader and term of that request
	repeatUntil time.Time                 // the deadline for Repeat; zero unless that request is the latest one and CommitLimit lowered its commit index
}

// Forward passes a request to Raft through send, unless Check rejects it, and returns the response.
func (p *Pacer) Forward(rpc raft.RPC, send func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	if p == nil {
		return send(rpc)
	}
	p.stopRepeating()
	if err := p.runCheck(rpc.Command); err != nil {
		return raft.RPCResponse{Error: err}
	}
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		r := p.forwardAppend(c, send)
		if isAppendAccepted(r) && c.LeaderCommitIndex < p.Committed.Load() {
			p.lastCommit, p.repeatUntil = c.LeaderCommitIndex, time.Now().Add(p.RepeatFor)
			p.heartbeat = raft.AppendEntriesRequest{RPCHeader: cloneHeader(c.RPCHeader), Term: c.Term}
		}
		return r
	case *raft.InstallSnapshotRequest:
		if r, ok := p.skipRedundantSnapshot(c, send); ok {
			return r
		}
		return p.forwardSnapshot(rpc, send)
	}
	return send(rpc)
}

// cloneHeader returns a header that stays valid after its request's buffer is recycled.
func cloneHeader(h raft.RPCHeader) raft.RPCHeader {
	h.ID, h.Addr = bytes.Clone(h.ID), bytes.Clone(h.Addr)
	return h
}

// IsRepeating reports whether Repeat may have work to do.
func (p *Pacer) IsRepeating() bool {
	return p != nil && !p.repeatUntil.IsZero() && p.lastCommit < p.Committed.Load() && time.Now().Before(p.repeatUntil)
}

// Repeat sends Raft a copy of the leader's heartbeat with a higher commit index, if CommitLimit has advanced.
// Without it, a follower with little memory for entries would apply only as many entries per heartbeat as fit
// in that memory.
//
// This is safe because the copy has the leader and term of the last request, so Raft cannot tell it from a
// heartbeat that the network delayed by up to RepeatFor. Any other request, such as a vote request, ends the
// repetitions.
func (p *Pacer) Repeat(send func(raft.RPC) raft.RPCResponse) {
	if !p.IsRepeating() || p.CommitLimit(p.Committed.Load()) <= p.lastCommit {
		return
	}
	a := p.heartbeat
	if !isAppendAccepted(p.forwardAppend(&a, send)) {
		p.stopRepeating()
	}
	p.lastCommit = a.LeaderCommitIndex
}

func (p *Pacer) stopRepeating() {
	if p != nil {
		p.repeatUntil = time.Time{}
	}
}

// recycleBytesLimit returns the limit on request bytes that wait to be recycled.
func (p *Pacer) recycleBytesLimit() int {
	if p == nil || p.Allowance == nil {
		return recycleBytesMax
	}
	return int(p.Allowance(recycleBytesMax))
}

func isAppendAccepted(resp raft.RPCResponse) bool {
	r, ok := resp.Response.(*raft.AppendEntriesResponse)
	return ok && resp.Error == nil && r.Success
}

var errSnapshotting = errors.New("this replica is taking a snapshot of its own")

// forwardSnapshot forwards a leader's snapshot, unless Raft is taking one. Waiting would block votes and
// heartbeats, while a rejection changes nothing, and the leader retries.
func (p *Pacer) forwardSnapshot(rpc raft.RPC, send func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	if p.Snapshotting != nil {
		select {
		case p.Snapshotting <- struct{}{}:
			defer func() { <-p.Snapshotting }()
		default:
			return raft.RPCResponse{Error: errSnapshotting}
		}
	}
	return send(rpc)
}

func (p *Pacer) forwardAppend(a *raft.AppendEntriesRequest, send func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	commit := p.Limit(a)
	r := send(raft.RPC{Command: a})
	p.RecordResponse(commit, r)
	return r
}

// skipRedundantSnapshot responds to a snapshot whose last entry the replica already has. A leader sends such
// a snapshot if the responses to its entries were lost. Raft v1.8.0 would install it: the state and the
// members would revert to the snapshot's, while the later entries would stay in the log, and a membership
// change among them would not be read again.
//
// To detect this case, Raft first gets an empty AppendEntries whose previous entry is the snapshot's last
// entry. If Raft accepts it, the snapshot can safely be acknowledged: the replica's log durably matches the
// leader's up to that entry, which is all that the leader infers. A snapshot covers only committed entries,
// so the request may use the snapshot's index as its commit index.
func (p *Pacer) skipRedundantSnapshot(s *raft.InstallSnapshotRequest, send func(raft.RPC) raft.RPCResponse) (_ raft.RPCResponse, skipped bool) {
	r := p.forwardAppend(&raft.AppendEntriesRequest{
		RPCHeader: s.RPCHeader, Term: s.Term, PrevLogEntry: s.LastLogIndex, PrevLogTerm: s.LastLogTerm, LeaderCommitIndex: s.LastLogIndex,
	}, send)
	a, ok := r.Response.(*raft.AppendEntriesResponse)
	if r.Error != nil || !ok || !a.Success {
		return raft.RPCResponse{}, false
	}
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: a.RPCHeader, Term: a.Term, Success: true}}, true
}

// runCheck calls Check for a replication request.
func (p *Pacer) runCheck(cmd any) error {
	if p.Check == nil || !isReplication(cmd) {
		return nil
	}
	if a, ok := cmd.(*raft.AppendEntriesRequest); ok {
		return p.Check(cmd, prevAppendTime(a))
	}
	return p.Check(cmd, time.Time{})
}

// isReplication reports whether a request can change a replica's log or state.
func isReplication(cmd any) bool {
	a, isAppend := cmd.(*raft.AppendEntriesRequest)
	_, isInstall := cmd.(*raft.InstallSnapshotRequest)
	return isAppend && !isHeartbeat(a) || isInstall
}

// Limit rewrites a request's commit index before Raft gets it, and returns the value to pass to
// RecordResponse. A heartbeat has no commit index of its own, and is given the one that was held back
// earlier.
func (p *Pacer) Limit(a *raft.AppendEntriesRequest) (commit uint64) {
	commit = safeCommit(a)
	a.LeaderCommitIndex = p.CommitLimit(max(commit, p.Committed.Load()))
	if p.Trim != nil {
		p.Trim(a)
	}
	return commit
}

// RecordResponse advances Committed if Raft accepted the request.
func (p *Pacer) RecordResponse(commit uint64, resp raft.RPCResponse) {
	if isAppendAccepted(resp) {
		p.Committed.Store(max(p.Committed.Load(), commit))
	}
}

// safeCommit returns the commit index that a follower may adopt if it accepts a request. Its log then matches
// the leader's up to the last entry that is sent or named, but may differ after that. Raft v1.8.0 sends the
// full commit index, even without entries, and a follower adopts it up to the end of its own log, so it could
// apply uncommitted entries.
func safeCommit(a *raft.AppendEntriesRequest) uint64 {
	match := a.PrevLogEntry
	if n := len(a.Entries); n > 0 {
		match = a.Entries[n-1].Index
	}
	return min(a.LeaderCommitIndex, match)
}
