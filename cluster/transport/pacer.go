package transport

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Pacer changes what requests to a follower's Raft say is committed. It belongs
// to the goroutine that hands requests to one run of Raft.
type Pacer struct {
	Reach func(commit uint64) uint64
	// RepeatFor is for how long after a leader's request Raft is told more, as Reach moves on: see Repeat.
	RepeatFor time.Duration
	// Allowance, if set, lowers the bytes of requests that are kept for reuse. Any goroutine calls it.
	Allowance func(limit int64) int64
	// Check, if set, sees a leader's request before Limit does, and refuses it with an error. prev is the
	// leader's Stamp of the entry before the request's first one, or the zero time.
	Check func(cmd any, prev time.Time) error
	// Stamp, if set, is when an entry of this replica's log was appended; the zero time if that is not known.
	// The goroutines that replicate call it.
	Stamp func(index uint64) time.Time
	// Trim, if set, removes from a request what Raft cannot compare with its log and need not.
	Trim func(a *raft.AppendEntriesRequest)
	// Snapshotting, if set, has room for one value, and is full while Raft takes or installs a snapshot. Raft
	// v1.8.0 does the two side by side, and takes the one that ends last for its newest. After its own, older one it
	// could not name the entry before its log: as a leader it would send a follower the same snapshot without end.
	Snapshotting chan struct{}
	// Committed is an entry that is committed, and was the leader's when this log had
	// it, as all before it: it may be told with any request and in any term. That
	// is read by others.
	Committed atomic.Uint64

	lastCommit  uint64                    // the commit index of the last request that Raft accepted
	repeatable  raft.AppendEntriesRequest // a heartbeat of that request's leader
	repeatUntil time.Time                 // zero unless that request was the last one, and Reach lowered its commit index
}

// Pass hands a request to Raft by send, unless Check refuses it, and returns the response.
func (p *Pacer) Pass(rpc raft.RPC, send func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	if p == nil {
		return send(rpc)
	}
	p.stopRepeating()
	if err := p.runCheck(rpc.Command); err != nil {
		return raft.RPCResponse{Error: err}
	}
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		r := p.append(c, send)
		if accepted(r) && c.LeaderCommitIndex < p.Committed.Load() {
			p.lastCommit, p.repeatUntil = c.LeaderCommitIndex, time.Now().Add(p.RepeatFor)
			p.repeatable = raft.AppendEntriesRequest{RPCHeader: c.RPCHeader, Term: c.Term}
		}
		return r
	case *raft.InstallSnapshotRequest:
		if r, ok := p.skipRedundantSnapshot(c, send); ok {
			return r
		}
		return p.install(rpc, send)
	}
	return send(rpc)
}

// Repeating reports whether Repeat may have something to tell.
func (p *Pacer) Repeating() bool {
	return p != nil && !p.repeatUntil.IsZero() && p.lastCommit < p.Committed.Load() && time.Now().Before(p.repeatUntil)
}

// Repeat tells Raft more of what is committed, if Reach has moved on. Otherwise a follower with a small
// allowance would apply only that much for each heartbeat.
//
// This is safe because Raft sees a heartbeat that the network could have delayed by RepeatFor: it names the
// leader and term of the last request. Any other request, such as one for a vote, ends the repetitions.
func (p *Pacer) Repeat(send func(raft.RPC) raft.RPCResponse) {
	if !p.Repeating() || p.Reach(p.Committed.Load()) <= p.lastCommit {
		return
	}
	a := p.repeatable
	if !accepted(p.append(&a, send)) {
		p.stopRepeating()
	}
	p.lastCommit = a.LeaderCommitIndex
}

func (p *Pacer) stopRepeating() {
	if p != nil {
		p.repeatUntil = time.Time{}
	}
}

// keepBytes is how much of the requests may wait to be recycled.
func (p *Pacer) keepBytes() int {
	if p == nil || p.Allowance == nil {
		return recycleBytesMax
	}
	return int(p.Allowance(recycleBytesMax))
}

func accepted(resp raft.RPCResponse) bool {
	r, ok := resp.Response.(*raft.AppendEntriesResponse)
	return ok && resp.Error == nil && r.Success
}

var errSnapshotting = errors.New("this replica is taking a snapshot of its own")

// install passes a leader's snapshot, unless Raft is taking one. To wait for that would hold up votes and
// heartbeats; a refusal changes nothing, and the leader tries again.
func (p *Pacer) install(rpc raft.RPC, send func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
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

func (p *Pacer) append(a *raft.AppendEntriesRequest, send func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	commit := p.Limit(a)
	r := send(raft.RPC{Command: a})
	p.Answered(commit, r)
	return r
}

// skipRedundantSnapshot answers a snapshot whose last entry the replica has already. A leader sends one if it has
// lost the responses to the entries. Raft v1.8.0 would install it: the state and the members would go
// back to the snapshot's, and the later entries would stay in the log, so that a membership change
// among them would not be read again.
//
// So Raft first gets a request without entries that names the snapshot's last one. Success is a safe
// response to the snapshot: the replica's log is the leader's up to there, durably, and the leader
// concludes no more from it. A snapshot covers committed entries only, so the request may say so.
func (p *Pacer) skipRedundantSnapshot(s *raft.InstallSnapshotRequest, send func(raft.RPC) raft.RPCResponse) (_ raft.RPCResponse, skipped bool) {
	r := p.append(&raft.AppendEntriesRequest{
		RPCHeader: s.RPCHeader, Term: s.Term, PrevLogEntry: s.LastLogIndex, PrevLogTerm: s.LastLogTerm, LeaderCommitIndex: s.LastLogIndex,
	}, send)
	a, ok := r.Response.(*raft.AppendEntriesResponse)
	if r.Error != nil || !ok || !a.Success {
		return raft.RPCResponse{}, false
	}
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: a.RPCHeader, Term: a.Term, Success: true}}, true
}

// runCheck is Check's verdict on a request with entries or a snapshot.
func (p *Pacer) runCheck(cmd any) error {
	if p.Check == nil || !isReplication(cmd) {
		return nil
	}
	if a, ok := cmd.(*raft.AppendEntriesRequest); ok {
		return p.Check(cmd, prevStamp(a))
	}
	return p.Check(cmd, time.Time{})
}

// isReplication reports whether a request can change a replica's log or state.
func isReplication(cmd any) bool {
	a, appends := cmd.(*raft.AppendEntriesRequest)
	_, installs := cmd.(*raft.InstallSnapshotRequest)
	return appends && !isHeartbeat(a) || installs
}

// Limit is called with a request before Raft gets it, and returns what Answered
// needs. A heartbeat, which names no commit, takes along what was held back.
func (p *Pacer) Limit(a *raft.AppendEntriesRequest) (commit uint64) {
	commit = safeCommit(a)
	a.LeaderCommitIndex = p.Reach(max(commit, p.Committed.Load()))
	if p.Trim != nil {
		p.Trim(a)
	}
	return commit
}

// Answered is called with Raft's answer.
func (p *Pacer) Answered(commit uint64, resp raft.RPCResponse) {
	if accepted(resp) {
		p.Committed.Store(max(p.Committed.Load(), commit))
	}
}

// safeCommit is what a follower may take for committed that has no objection to a
// request: with that, its log is the leader's up to the last entry that is sent or named.
// Of what follows, it may have something else. Raft v1.8.0 says all that is committed,
// with a request that has no entries, too, and follows that up to the end of its log. So
// a follower could apply what nobody has committed.
func safeCommit(a *raft.AppendEntriesRequest) uint64 {
	match := a.PrevLogEntry
	if n := len(a.Entries); n > 0 {
		match = a.Entries[n-1].Index
	}
	return min(a.LeaderCommitIndex, match)
}
