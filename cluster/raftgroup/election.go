package raftgroup

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/transport"
	"warren/internal/tick"
)

const (
	// electionStagger is the delay between the turns of successive voters.
	electionStagger = 200 * time.Millisecond
	// firstElectionStagger replaces electionStagger in a new group's first election. It is longer because the
	// initial members open the group at different times, and the slowest member should lead as many groups as
	// the others.
	firstElectionStagger = time.Second
	// votersWithOneSpare is the largest number of voters of which a commit can leave out only one.
	votersWithOneSpare = 4
	// firstTerm is the term of a group that has had no election.
	firstTerm = 1
	// pollMin and pollMax bound the interval between pre-vote polls, which is the time without a leader
	// divided by pollDivisor.
	pollMin     = 10 * time.Millisecond
	pollMax     = time.Second
	pollDivisor = 10
	// timerLateMax is the timer delay above which the process is considered to have been paused.
	timerLateMax = 100 * time.Millisecond
	// pollFirstWait is the timeout of a poll. A refusal reduces it to pollNextWait, because the voters that
	// have not responded may be unreachable.
	pollFirstWait = 500 * time.Millisecond
	pollNextWait  = 50 * time.Millisecond
)

// election is this node's state in the search for a group's next leader: after a start or a crash, or when
// the leader has been silent for too long or has stepped down. Raft's own timers would also elect a leader,
// but they wait up to two heartbeat timeouts before the first attempt and after each failure.
//
// A voter without an active promise (transport.VotePromise) polls the others with pre-votes, and campaigns
// once a majority would elect it. As a result, no node campaigns while the others still have contact with
// their leader, or while its own log is behind; either would depose a healthy leader. Raft's vote still
// decides. Voters take turns, in an order that depends on the group, which spreads leaderships over the
// nodes. If a voter does not campaign in its turn, the next one does.
type election struct {
	startedAt    time.Time     // when this node found the group leaderless; zero if it has a leader
	term         uint64        // this node's term at the last call of advance
	seenTerm     uint64        // the highest term that a poll has returned
	extraDelay   time.Duration // set if another node has campaigned meanwhile
	campaignedAt time.Time
}

// runElections campaigns whenever this node should, until ctx is done.
func (g *Group) runElections(ctx context.Context) {
	var e election
	for {
		wait := e.advance(ctx, g)
		due := time.Now().Add(wait)
		t := time.NewTimer(wait)
		select {
		case <-t.C:
			if time.Since(due) > timerLateMax && !await.For(ctx, timerLateMax) { // the process was paused: first read what arrived meanwhile
				return
			}
		case <-g.leaderCheck:
			e.startedAt = time.Time{}
		case <-g.turnCheck: // the turns that have passed must not be waited for again
		case <-ctx.Done():
			t.Stop()
			return
		}
		t.Stop()
	}
}

// CheckLeader makes the group check immediately whether it needs a leader. Call it when the state of the
// leader or the reachability of nodes has changed.
func (g *Group) CheckLeader() { await.Wake(g.leaderCheck) }

// advance campaigns if it is this node's turn, and returns the delay until the next call.
func (e *election) advance(ctx context.Context, g *Group) time.Duration {
	r, idleWait := g.raft.Load(), tick.RoundDown(g.env.Heartbeat)
	if r == nil || g.closing.Load() || !g.health.MayLead() {
		return idleWait
	}
	self, p := g.env.Node, r.transport.Promise()
	voters := r.voters()
	if p.IsLeader() {
		p.RecordLeader(self, r.CurrentTerm()) // if it steps down, it may campaign again immediately
	}
	if len(voters) < 2 || !g.mayCampaign(r, voters) || p.IsLeader() {
		*e = election{term: r.CurrentTerm()}
		return idleWait
	}
	if remaining := p.Remaining(self); remaining > 0 {
		*e = election{term: r.CurrentTerm()}
		return tick.RoundDown(remaining)
	}
	if remaining := transport.ElectionMax - time.Since(e.campaignedAt); remaining > 0 { // vote requests are in flight, regardless of other events
		return remaining
	}
	lastIndex, lastTerm, err := g.stores.lastEntry()
	if err == nil && !g.mayElect(lastIndex, lastTerm) {
		*e = election{term: r.CurrentTerm()}
		return idleWait // runSurveys reports a change
	}
	first := g.currentVerdict()
	contenders := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return slices.Contains(first.passedOver, id) })
	if term := r.CurrentTerm(); e.startedAt.IsZero() {
		*e = election{startedAt: time.Now(), term: term}
		if len(voters) > votersWithOneSpare {
			// Spare voters lag alike, so one would wait for another's turn, and the voters that can win would wait for
			// both. A poll shows them at once that this node is behind.
			g.work.Go(func() { g.pollPreVotes(ctx, r, voters, new(uint64)) })
		}
	} else if term != e.term { // another node has campaigned meanwhile; give it time
		*e = election{startedAt: time.Now(), term: term, extraDelay: transport.ElectionMax}
	}
	turnAt := e.startedAt.Add(e.extraDelay + time.Duration(electionRank(p, contenders, self, g.gid, e.term))*g.staggerFor(e.term))
	if wait := max(time.Until(turnAt), p.YieldFor()); wait > 0 {
		return wait
	}
	e.seenTerm = max(e.seenTerm, p.RejectedByTerm())
	if first.skipsTerms {
		e.seenTerm = max(e.seenTerm, lastTerm+termsToSkip(g.appendTimeOf(lastIndex)))
	}
	if !g.pollPreVotes(ctx, r, voters, &e.seenTerm) || p.IsLeader() {
		return min(max(time.Since(e.startedAt)/pollDivisor, pollMin), pollMax)
	}
	g.log.Debug("starting an election", "term", max(e.term, e.seenTerm)+1)
	g.campaign(r, e.seenTerm)
	e.campaignedAt = time.Now()
	return transport.ElectionMax
}

// mayCampaign reports whether this node is a voter, or must campaign although its log has demoted it. The
// second case arises if the leader fails when only this node has the demoting entry: the other voters still
// count this node as a voter, but it cannot vote for them because its log is longer. This node detects the
// case when a voter with a shorter log requests a pre-vote. It then campaigns without its own vote, commits
// the entry, and steps down (Ongaro's dissertation, 4.2.2).
//
// A demoted node does not campaign once Raft knows that the entry is committed. A majority of the remaining
// voters then has the entry and can elect a leader, and Raft v1.8.0 would never make this node step down.
func (g *Group) mayCampaign(r *raftRun, voters []string) bool {
	if slices.Contains(voters, g.env.Node) {
		return true
	}
	p, term := r.transport.Promise(), r.CurrentTerm()
	return slices.ContainsFunc(voters, func(v string) bool { return p.IsBehind(v, term) }) && !g.membersCommitted(r)
}

// membersCommitted reports whether this run of Raft knows that its newest configuration is committed.
func (g *Group) membersCommitted(r *raftRun) bool {
	commit := r.CommitIndex()
	if commit == 0 {
		return false
	}
	for index := r.LastIndex(); index > commit; index-- {
		var l raft.Log
		if g.stores.log.GetLog(index, &l) != nil || l.Type == raft.LogConfiguration {
			return false
		}
	}
	return true
}

// staggerFor returns the delay between voters' turns in a term. A new metadata group does not use
// firstElectionStagger, since the other groups wait for it.
func (g *Group) staggerFor(term uint64) time.Duration {
	if term <= firstTerm && !g.opts.Meta {
		return firstElectionStagger
	}
	return electionStagger
}

// electionRank returns how many voters should campaign before self: none if self was the last leader. It
// skips the silent last leader, nodes that have exited, and nodes whose log is behind.
func electionRank(p *transport.VotePromise, voters []string, self string, gid, term uint64) int {
	last := p.LastLeader()
	if last == self {
		return 0
	}
	candidates := slices.DeleteFunc(slices.Sorted(slices.Values(voters)), func(v string) bool { return v == last || p.HasExited(v) || p.IsBehind(v, term) })
	return rotatedRank(candidates, self, gid)
}

// rotatedRank returns the position of self in the sorted voters, rotated by gid, or 0 if self is not among
// them.
func rotatedRank(voters []string, self string, gid uint64) int {
	n := len(voters)
	at := slices.Index(voters, self)
	if at < 0 {
		return 0
	}
	return (at - int(gid%uint64(n)) + n) % n
}

// campaign makes this node a candidate immediately, in a term after seenTerm. Raft makes a candidate that has
// lost wait for an election timeout before its next attempt. To skip that wait, campaign first turns the node
// into a follower by injecting a vote request with a later term and an empty log, which gets no vote but
// resets Raft's state.
func (g *Group) campaign(r *raftRun, seenTerm uint64) {
	r.transport.Promise().RecordVote(g.env.Node)
	term := r.CurrentTerm()
	if r.State() == raft.Candidate {
		seenTerm = max(seenTerm, term+1)
	}
	g.recordCampaign(max(seenTerm, term) + 1)
	if seenTerm > term && r.LastIndex() > 0 {
		r.transport.Inject(&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
			Term: seenTerm, LeadershipTransfer: true})
	}
	r.transport.Inject(&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}})
}

// pollPreVotes asks the other voters whether a majority would elect this node in a term after seenTerm, and raises
// seenTerm if they know a later one. It uses Raft's pre-vote request, which changes no state.
func (g *Group) pollPreVotes(ctx context.Context, r *raftRun, voters []string, seenTerm *uint64) (wins bool) {
	self := []byte(g.env.Node)
	q := raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}, Term: max(r.CurrentTerm(), *seenTerm) + 1}
	var err error
	if q.LastLogIndex, q.LastLogTerm, err = g.stores.lastEntry(); err != nil {
		return false
	}
	responses := make(chan *raft.RequestPreVoteResponse, len(voters))
	granted := 0
	for _, v := range voters {
		if v == g.env.Node {
			granted++
			continue
		}
		go func() { // the call has a timeout, and ends when the group closes
			var a raft.RequestPreVoteResponse
			if r.transport.RequestPreVote(raft.ServerID(v), raft.ServerAddress(v), &q, &a) != nil {
				responses <- nil
				return
			}
			responses <- &a
		}()
	}
	timeout := time.NewTimer(pollFirstWait)
	defer timeout.Stop()
	for pending := len(voters) - granted; pending > 0; pending-- {
		select {
		case a := <-responses:
			if a == nil {
				continue
			}
			if a.Granted {
				granted++
				break
			}
			if a.Term > q.Term {
				*seenTerm = a.Term
			}
			timeout.Reset(pollNextWait)
		case <-timeout.C:
			return false
		case <-ctx.Done():
			return false
		}
		if granted > len(voters)/2 {
			return true
		}
	}
	return false
}
