package transport

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/elapsed"
)

// VotePromise is a voter's promise to its leader not to vote for another node while the leader's lease may
// depend on the voter's responses.
//
// A leader has a lease while a majority has accepted requests that it sent within LeaseFraction of the heartbeat
// timeout (raftgroup.Group.Lease). A voter grants a vote only when PromiseFraction of that timeout has passed
// since the leader's last request, by which time none of its responses supports the lease.
// Every electing majority intersects every majority that supports a lease, so the lease has expired when the
// next leader starts. There are two exceptions. A leader whose process has exited (crash.Lifelines) needs no
// lease. A leader that transfers leadership gives up its lease first, and the target of the transfer flags
// its vote requests accordingly.
//
// Raft v1.8.0 has no such rule: it rejects candidates while it knows a leader, for one to two heartbeat
// timeouts, and trusts any candidate that claims a leadership transfer.
type VotePromise struct {
	start       time.Time       // of this run of Raft
	eventsStart elapsed.Instant // the same, for the events that count suspensions
	PriorUntil  time.Time       // the end of any promise made by an earlier run
	// PriorReleased returns the time from which the promises of earlier runs are released, or false if that
	// is unknown. It may be nil.
	PriorReleased func(voters []string) (since time.Time, ok bool)

	heartbeat       time.Duration
	logFailureYield time.Duration             // how long this node yields after a log failure or a resignation
	HasExited       func(id string) bool      // reports whether a node's process has certainly exited
	Raft            atomic.Pointer[raft.Raft] // nil until Raft runs

	leader               atomic.Pointer[leaderTerm] // the newest leader seen; nil if none in this run
	lastContact          atomic.Int64               // its last request, relative to start
	timeoutNowReceivedAt atomic.Int64               // relative to eventsStart; 0: never
	timeoutNowSentAt     atomic.Int64               // relative to eventsStart; 0: never
	failedAt             atomic.Int64               // relative to eventsStart; 0: never

	resignedTerm   atomic.Uint64 // see Resign
	withholds      atomic.Bool   // see Withhold
	rejectedByTerm atomic.Uint64 // the term of the follower that last rejected this node as a stale leader

	earlyLeader atomic.Pointer[nodeEvent] // the last sender of an AppendEntries before Raft started; may be nil
	lastVote    atomic.Pointer[nodeEvent] // this node's last vote; may be nil

	mayElect atomic.Pointer[func(lastIndex, lastTerm uint64) bool] // may be nil

	laggingCandidates laggingCandidates
	// OnBehind, if set, is called when IsBehind becomes true for a node. Set it before Raft starts.
	OnBehind func()
	// LastEntry returns the newest entry of this replica's log or snapshot. Set it before Raft starts.
	LastEntry func() (index, term uint64, err error)
}

// ElectionMax is the time allowed for an election in progress.
const ElectionMax = 300 * time.Millisecond

// Durations of leases and promises.
const (
	// LeaseFraction and PromiseFraction are fractions of the heartbeat timeout. Their difference allows for clock
	// drift.
	LeaseFraction   = 0.65
	PromiseFraction = 0.7
	// transferClaimMax is how long after receiving TimeoutNow a node may flag its vote requests as a
	// leadership transfer. This time plus the duration of a lease fits into leaseSuspension, during which the
	// old leader has no lease. The voters may still trust a node that hung and therefore received TimeoutNow
	// late. In that case the old leader keeps its lease until a heartbeat response shows the new term.
	transferClaimMax = time.Second
	// logFailureFraction is the fraction of the heartbeat timeout for which a node does not campaign after a log
	// failure. If it was the leader, the other voters' promises last for PromiseFraction.
	logFailureFraction = 1.5
)

// leaderTerm is the leader of a term.
type leaderTerm struct {
	id   string
	term uint64
}

// nodeEvent is a node that this one voted for or may follow, and the time of that event.
type nodeEvent struct {
	id string // "" if there were several
	at time.Time
}

// NewVotePromise returns the promise for one run of Raft. lastRun is the latest time at which the previous
// run can have ended. That run's leader is unknown, but it received nothing after lastRun.
func NewVotePromise(heartbeat time.Duration, lastRun time.Time, hasExited func(id string) bool) *VotePromise {
	return &VotePromise{
		start: time.Now(), eventsStart: elapsed.Now(),
		PriorUntil: lastRun.Add(FractionOf(heartbeat, PromiseFraction)), HasExited: hasExited,
		heartbeat: heartbeat, logFailureYield: FractionOf(heartbeat, logFailureFraction),
	}
}

// Duration returns how long the promise lasts after the leader's last request.
func (p *VotePromise) Duration() time.Duration { return FractionOf(p.heartbeat, PromiseFraction) }

// FractionOf returns the given fraction of d.
func FractionOf(d time.Duration, fraction float64) time.Duration {
	return time.Duration(float64(d) * fraction)
}

// Observe is called with each request from another node, before Raft gets it.
func (p *VotePromise) Observe(from string, cmd any) {
	switch c := cmd.(type) {
	case *raft.AppendEntriesRequest:
		p.RecordLeader(from, c.Term)
	case *raft.TimeoutNowRequest:
		p.storeNow(&p.timeoutNowReceivedAt)
	}
}

// RecordLeader records contact with a leader. It ignores leaders of earlier terms than this node's.
func (p *VotePromise) RecordLeader(id string, term uint64) {
	r := p.Raft.Load()
	if r == nil { // the sender is only a possible leader until Raft has started and responded
		p.recordEarlyLeader(id)
		return
	}
	if term < r.CurrentTerm() {
		return
	}
	if l := p.leader.Load(); l == nil || l.id != id || l.term != term {
		p.leader.Store(&leaderTerm{id, term})
	}
	p.lastContact.Store(int64(time.Since(p.start)))
}

// recordEarlyLeader records a possible leader. If there are several, it is unknown which one Raft will
// follow.
func (p *VotePromise) recordEarlyLeader(id string) {
	for {
		old := p.earlyLeader.Load()
		if old != nil && old.id != id {
			id = ""
		}
		if p.earlyLeader.CompareAndSwap(old, &nodeEvent{id, time.Now()}) {
			return
		}
	}
}

// LastLeader returns the last known leader, or "" if there was none.
func (p *VotePromise) LastLeader() string {
	if l := p.leader.Load(); l != nil {
		return l.id
	}
	return ""
}

// RejectedByTerm returns the term of the follower that last deposed this node, or 0. Raft steps down without
// adopting that term, so this node would be deposed after each election until its own term had caught up.
func (p *VotePromise) RejectedByTerm() uint64 { return p.rejectedByTerm.Load() }

// lastLeaderTerm returns the term of the newest leader seen, or 0.
func (p *VotePromise) lastLeaderTerm() uint64 {
	if l := p.leader.Load(); l != nil {
		return l.term
	}
	return 0
}

// Remaining returns how much longer a vote for candidate would break the promise.
func (p *VotePromise) Remaining(candidate string) time.Duration {
	if e := p.earlyLeader.Load(); e != nil && !p.HasExited(e.id) {
		if remaining := time.Until(e.at.Add(p.Duration())); remaining > 0 {
			return remaining
		}
	}
	l := p.leader.Load()
	if l != nil && (l.id == candidate || p.HasExited(l.id)) {
		return 0
	}
	end := p.priorPromiseEnd()
	if l != nil {
		if t := p.start.Add(time.Duration(p.lastContact.Load()) + p.Duration()); t.After(end) {
			end = t
		}
	}
	return max(time.Until(end), 0)
}

// priorPromiseEnd returns when the promises of earlier runs end.
func (p *VotePromise) priorPromiseEnd() time.Time {
	if p.PriorReleased == nil || time.Until(p.PriorUntil) <= 0 {
		return p.PriorUntil
	}
	r := p.Raft.Load()
	if r == nil {
		return p.PriorUntil
	}
	if since, ok := p.PriorReleased(VotersOf(r)); ok && since.Before(p.PriorUntil) {
		return since
	}
	return p.PriorUntil
}

// OutgoingRequest returns the vote request to send to peers. Raft sets LeadershipTransfer for every election
// that its own timer did not start, and voters grant such a request even while they have a leader. The flag
// is therefore kept only if this node has just received TimeoutNow from a leader.
func (p *VotePromise) OutgoingRequest(v raft.RequestVoteRequest) *raft.RequestVoteRequest {
	v.LeadershipTransfer = v.LeadershipTransfer && p.remainingAfter(&p.timeoutNowReceivedAt, transferClaimMax) > 0
	return &v
}

// RecordLogFailure records that the log failed to store entries, as on a full disk. This node could still win
// an election, but would be useless as a leader.
func (p *VotePromise) RecordLogFailure() { p.storeNow(&p.failedAt) }

// RecordTransfer records that this node is sending TimeoutNow.
func (p *VotePromise) RecordTransfer() { p.storeNow(&p.timeoutNowSentAt) }

// YieldFor returns how long this node must not campaign, so that the target of its leadership transfer, or a
// node that can commit, can win the election.
func (p *VotePromise) YieldFor() time.Duration {
	if p.withholds.Load() {
		return ElectionMax
	}
	return max(p.remainingAfter(&p.timeoutNowSentAt, transferClaimMax), p.remainingAfter(&p.failedAt, p.logFailureYield))
}

func (p *VotePromise) storeNow(at *atomic.Int64) {
	at.Store(int64(max(elapsed.Since(p.eventsStart), 1)))
}

// remainingAfter returns what is left of duration d, starting at the time stored in at. It counts suspensions, because
// the leader that sent TimeoutNow regains its lease meanwhile.
func (p *VotePromise) remainingAfter(at *atomic.Int64, d time.Duration) time.Duration {
	eventAt := time.Duration(at.Load())
	if eventAt == 0 {
		return 0
	}
	return max(eventAt+d-elapsed.Since(p.eventsStart), 0)
}

// Enforce rejects a vote request that would break the promise. Otherwise it rewrites the request so that Raft
// ignores any leader that it still knows, and performs only its other checks. If handled is true, r is the
// response. Enforce must be called in the order in which Raft gets the requests.
func (p *VotePromise) Enforce(cmd any, header raft.RPCHeader) (r raft.RPCResponse, handled bool) {
	switch v := cmd.(type) {
	case *raft.RequestVoteRequest:
		if !v.LeadershipTransfer && (p.IsLeader() || p.Remaining(string(v.ID)) > 0 || p.refusesLog(v.LastLogIndex, v.LastLogTerm)) {
			return raft.RPCResponse{Response: &raft.RequestVoteResponse{RPCHeader: header}}, true
		}
		v.LeadershipTransfer = true
		if p.mayBeNewMember(v.ID, v.LastLogIndex, v.LastLogTerm) {
			v.Addr, v.ID = v.ID, nil // without an ID Raft skips the membership check, and votes for Addr
		}
	case *raft.RequestPreVoteRequest:
		if p.IsLeader() || p.votedForOther(string(v.ID)) {
			return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{RPCHeader: header}}, true
		}
		if p.Remaining(string(v.ID)) > 0 || p.refusesLog(v.LastLogIndex, v.LastLogTerm) {
			p.recordIfBehind(string(v.ID), v.LastLogIndex)
			return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{RPCHeader: header}}, true
		}
		if p.mayBeNewMember(v.ID, v.LastLogIndex, v.LastLogTerm) {
			return p.preVoteForNewMember(v, header), true
		}
		p.recordIfBehind(string(v.ID), v.LastLogIndex)
		if l := p.leader.Load(); l != nil {
			v.Addr = []byte(l.id) // Raft accepts a pre-vote from the leader's address, and identifies the candidate by v.ID
		} else if e := p.earlyLeader.Load(); e != nil && e.id != "" {
			v.Addr = []byte(e.id) // Raft has followed it since its start
		}
	}
	return r, false
}

// SetMayElect makes Enforce also reject candidates for whose last entry f returns false.
func (p *VotePromise) SetMayElect(f func(lastIndex, lastTerm uint64) bool) { p.mayElect.Store(&f) }

func (p *VotePromise) refusesLog(lastIndex, lastTerm uint64) bool {
	mayElect := p.mayElect.Load()
	return mayElect != nil && !(*mayElect)(lastIndex, lastTerm)
}

// RecordResponse records a vote that Raft has granted.
func (p *VotePromise) RecordResponse(cmd any, r raft.RPCResponse) {
	v, isVote := cmd.(*raft.RequestVoteRequest)
	if a, ok := r.Response.(*raft.RequestVoteResponse); isVote && ok && a.Granted {
		p.RecordVote(cmp.Or(string(v.ID), string(v.Addr)))
	}
}

// RecordVote records that this node voted for id.
func (p *VotePromise) RecordVote(id string) { p.lastVote.Store(&nodeEvent{id, time.Now()}) }

// votedForOther reports whether this node has just voted for a different candidate, which may be winning.
func (p *VotePromise) votedForOther(candidate string) bool {
	c := p.lastVote.Load()
	return c != nil && c.id != candidate && time.Since(c.at) < ElectionMax && !p.HasExited(c.id)
}

// IsLeader reports whether this node is the leader.
func (p *VotePromise) IsLeader() bool {
	r := p.Raft.Load()
	return r != nil && r.State() == raft.Leader
}

// Voters returns the current voters, or nil before Raft has started.
func (p *VotePromise) Voters() []string {
	if r := p.Raft.Load(); r != nil {
		return VotersOf(r)
	}
	return nil
}

// VotersOf returns the ids of the voters in r's latest configuration.
func VotersOf(r *raft.Raft) []string {
	f := r.GetConfiguration()
	servers := f.Configuration().Servers
	ids := make([]string, 0, len(servers))
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}
