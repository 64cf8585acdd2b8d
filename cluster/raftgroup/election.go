package raftgroup

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/transport"
)

const (
	// electionStagger is how much later than the one before it each voter begins.
	electionStagger = 200 * time.Millisecond
	// firstStagger is that in the first election of a new group: founders begin it when each of
	// them hears of it, and whoever does so last is to lead as many groups as the others.
	firstStagger = time.Second
	// firstTerm is the term of a group that nobody has stood in yet.
	firstTerm = 1
	// pollMin and pollMax are how often a voter asks whether it would be elected: a
	// pollDivisor of the time for which nobody has led.
	pollMin     = 10 * time.Millisecond
	pollMax     = time.Second
	pollDivisor = 10
	// timerLateMax is how much too late a timer may end.
	timerLateMax = 100 * time.Millisecond
	// pollFirstWait is how long it waits for the first answer, and pollNextWait for the rest:
	// the one that led last may be out of reach.
	pollFirstWait = 500 * time.Millisecond
	pollNextWait  = 50 * time.Millisecond
)

// election is the way to the next leader of a group, as this node takes part in
// it: after its start, after a crash, after a leader has been silent for too long
// or has stepped down. Raft's own timers would come to the same, later: they wait
// for up to two heartbeat timeouts before the first try, and as long after each
// that fails.
//
// A voter that owes its vote to nobody (transport.VotePromise) asks the others whether they
// would elect it, and stands once a majority would. So nobody stands in vain while
// others still hear their leader, and nobody whose log is behind; both would depose
// a leader who is well. Raft's vote decides as always. Whose turn it is first
// depends on the group, so that leaderships are spread over the nodes; the next
// one's turn comes if that one does not begin.
type election struct {
	began        time.Time     // since when nobody leads, as far as this node knows; zero: somebody does
	term         uint64        // this node's at the last look
	seenTerm     uint64        // the newest term that a poll has met
	grace        time.Duration // after began, for who has stood already
	campaignedAt time.Time     // when this node last did
}

// runElections stands for election whenever this node should, until ctx ends.
func (g *Group) runElections(ctx context.Context) {
	var e election
	for {
		wait := e.step(ctx, g)
		due := time.Now().Add(wait)
		t := time.NewTimer(wait)
		select {
		case <-t.C:
			if time.Since(due) > timerLateMax && !await.For(ctx, timerLateMax) { // this process stood still: it reads first what has come meanwhile
				return
			}
		case <-g.leaderCheck:
			e.began = time.Time{}
		case <-ctx.Done():
			t.Stop()
			return
		}
		t.Stop()
	}
}

// CheckLeader has the group look at once whether it needs a leader: there is news of
// the one that it had, or of nodes that can be reached.
func (g *Group) CheckLeader() { await.Wake(g.leaderCheck) }

// step goes on with the election, and answers when to do so again.
func (e *election) step(ctx context.Context, g *Group) time.Duration {
	r, idleWait := g.raft.Load(), g.env.Heartbeat
	if r == nil || g.closing.Load() || !g.health.MayLead() {
		return idleWait
	}
	self, p := g.env.Node, r.transport.Promised()
	voters := r.voters()
	if p.Leads() {
		p.Follow(self, r.CurrentTerm()) // if it steps down, it may stand again at once
	}
	if len(voters) < 2 || !g.mayCampaign(r, voters) || p.Leads() {
		*e = election{term: r.CurrentTerm()}
		return idleWait
	}
	if left := p.Left(self); left > 0 {
		*e = election{term: r.CurrentTerm()}
		return left
	}
	if left := transport.ElectionMax - time.Since(e.campaignedAt); left > 0 { // whatever the news is: the votes are on their way
		return left
	}
	if term := r.CurrentTerm(); e.began.IsZero() {
		*e = election{began: time.Now(), term: term}
	} else if term != e.term { // somebody has stood meanwhile, and has his time
		*e = election{began: time.Now(), term: term, grace: transport.ElectionMax}
	}
	begin := e.began.Add(e.grace + time.Duration(electionRank(p, voters, self, g.gid, e.term))*g.stagger(e.term))
	if wait := max(time.Until(begin), p.Yields()); wait > 0 {
		return wait
	}
	e.seenTerm = max(e.seenTerm, p.RefusedBy())
	if !g.poll(ctx, r, voters, &e.seenTerm) || p.Leads() {
		return min(max(time.Since(e.began)/pollDivisor, pollMin), pollMax)
	}
	g.log.Debug("starting an election", "term", max(e.term, e.seenTerm)+1)
	g.campaign(r, e.seenTerm)
	e.campaignedAt = time.Now()
	return transport.ElectionMax
}

// mayCampaign reports whether this node is a voter, or has to stand although its log says that it is not. If
// the leader fails when only this node has the entry that takes its vote, the other voters still count it,
// and its longer log denies them its vote. A voter's pre-vote request with a shorter log shows that. This
// node then stands without its own vote, commits the entry, and steps down (Ongaro's dissertation, 4.2.2).
//
// It does not stand once Raft knows that the entry is committed. A majority of the remaining voters has the entry
// then and needs no help, and Raft v1.8.0 would never make this node step down.
func (g *Group) mayCampaign(r *raftRun, voters []string) bool {
	if slices.Contains(voters, g.env.Node) {
		return true
	}
	p, term := r.transport.Promised(), r.CurrentTerm()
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

// stagger is how much later than the one before it each voter begins in a term. New metadata
// wait for nobody, since the other groups wait for them.
func (g *Group) stagger(term uint64) time.Duration {
	if term <= firstTerm && !g.opts.Meta {
		return firstStagger
	}
	return electionStagger
}

// electionRank is how many of the voters should stand before self: none if self led last.
// Who led last and is silent, has ended, or has asked for this node's vote in vain is not counted.
func electionRank(p *transport.VotePromise, voters []string, self string, gid, term uint64) int {
	last := p.LastLeader()
	if last == self {
		return 0
	}
	candidates := slices.DeleteFunc(slices.Sorted(slices.Values(voters)), func(v string) bool { return v == last || p.HasEnded(v) || p.IsBehind(v, term) })
	return rotatedRank(candidates, self, gid)
}

// rotatedRank is how many of the voters, which are in order, come before self; 0 if it
// is none.
func rotatedRank(voters []string, self string, gid uint64) int {
	n := len(voters)
	at := slices.Index(voters, self)
	if at < 0 {
		return 0
	}
	return (at - int(gid%uint64(n)) + n) % n
}

// campaign makes this node a candidate at once, in a term behind newer. One that
// stands already, and whose election was lost, would let an election timeout pass
// before the next one. It becomes a follower by the request of somebody who stands
// with an empty log, in a later term: nobody gets a vote by that, but Raft begins anew.
func (g *Group) campaign(r *raftRun, seenTerm uint64) {
	r.transport.Promised().NoteVote(g.env.Node)
	term := r.CurrentTerm()
	if r.State() == raft.Candidate {
		seenTerm = max(seenTerm, term+1)
	}
	if seenTerm > term && r.LastIndex() > 0 {
		r.transport.Inject(&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
			Term: seenTerm, LeadershipTransfer: true})
	}
	r.transport.Inject(&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}})
}

// poll asks the other voters whether a majority would elect this node in a term
// behind newer, and notes a newer one that they know. To be asked changes nothing
// anywhere: it is what Raft's own pre-vote asks.
func (g *Group) poll(ctx context.Context, r *raftRun, voters []string, seenTerm *uint64) (wins bool) {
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
		go func() { // ends with the call, which has a timeout and ends with the group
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
			switch {
			case a.Granted:
				granted++
			case a.Term > q.Term:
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
