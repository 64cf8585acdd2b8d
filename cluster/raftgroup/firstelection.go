package raftgroup

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
)

const (
	// openingHeartbeats limits the wait for other nodes, in heartbeat timeouts since a majority has responded.
	openingHeartbeats = 5
	// preferenceHeartbeats is how long the longest log then has to win. It may be unable to, as on a full disk.
	preferenceHeartbeats = 3
	// surveyMin and surveyMax bound the interval between surveys.
	surveyMin = 20 * time.Millisecond
	surveyMax = 200 * time.Millisecond
	// skippedTerms is the number of terms that a first election skips if a node is missing. That node's disk may
	// be from a later instant, and know later terms. With one of them, it would depose the new leader, and
	// overwrite what that has confirmed.
	skippedTerms = 1000
	// That node may have seen terms being skipped too, so an old log skips one more for each agePerTerm.
	agePerTerm = 10 * time.Second
	// skippedTermsMax is far below the gap that `warren recover` leaves.
	skippedTermsMax = 20_000
)

// termsToSkip returns how many terms to skip after a last entry of the given time, which is zero if it is unknown.
func termsToSkip(appendedAt time.Time) uint64 {
	if appendedAt.IsZero() {
		return skippedTerms
	}
	age := max(time.Since(appendedAt), 0)
	return min(skippedTerms+uint64(age/agePerTerm), skippedTermsMax)
}

// firstElection makes a group continue from its longest log after a start.
//
// Disks that were restored from snapshots of different instants have lost entries that they acknowledged. Raft
// accepts any majority, so each group would continue from another instant. A replica that has not had a leader
// since it was opened therefore surveys all nodes. It neither campaigns nor votes while it waits for one of them,
// and then only for a log that is as recent as every log in the survey.
//
// This is safe because it only withholds votes and skips terms, and Raft allows both at any time.
type firstElection struct {
	over      atomic.Bool // the replica has had a leader
	verdict   atomic.Pointer[verdict]
	attempted atomic.Pointer[resumption] // this node's latest campaign
	won       atomic.Pointer[resumption] // that campaign, once it has committed an entry
}

// verdict is the result of a survey.
type verdict struct {
	waits      bool     // no node may be elected yet
	longest    entryID  // the log that a candidate needs
	isOverdue  bool     // the longest log has not won in time
	skipsTerms bool     // see skippedTerms
	passedOver []string // the voters that get no turn to campaign
}

func (v verdict) equal(o verdict) bool {
	return v.waits == o.waits && v.longest == o.longest && v.isOverdue == o.isOverdue && v.skipsTerms == o.skipsTerms &&
		slices.Equal(v.passedOver, o.passedOver)
}

// hasHadLeader reports whether this replica has led, or heard from a leader, since it was opened.
func (g *Group) hasHadLeader() bool {
	r := g.raft.Load()
	if r != nil && (r.transport.Promise().LastLeader() != "" || r.transport.Promise().IsLeader()) {
		g.first.over.Store(true)
	}
	return g.first.over.Load()
}

// currentVerdict returns the restrictions on elections. After the first election there are none.
func (g *Group) currentVerdict() verdict {
	if g.hasHadLeader() {
		return verdict{}
	}
	if v := g.first.verdict.Load(); v != nil {
		return *v
	}
	return verdict{waits: true}
}

// mayElect reports whether this replica supports a candidate whose log ends with the given entry.
func (g *Group) mayElect(index, term uint64) bool {
	v := g.currentVerdict()
	return !v.waits && !(entryID{index, term}).isBefore(v.longest)
}

// fallbackGuard wraps the transport that Raft itself uses. It keeps Raft's timers from starting a first election,
// which would ignore the verdict, until that election is overdue. Only they wait for a slow vote after a quick refusal.
type fallbackGuard struct {
	Transport
	group *Group
}

func (f fallbackGuard) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !f.group.currentVerdict().isOverdue && !f.group.hasHadLeader() {
		return nil // r grants nothing
	}
	return f.Transport.RequestPreVote(id, to, q, r)
}

// recordCampaign is called before this node campaigns in term.
func (g *Group) recordCampaign(term uint64) {
	if g.hasHadLeader() {
		return
	}
	if index, lastTerm, err := g.stores.lastEntry(); err == nil {
		g.first.attempted.Store(&resumption{term: term, last: entryID{index, lastTerm}})
	}
}

// recordLead is called when this node has committed an entry as the leader of term.
func (f *firstElection) recordLead(term uint64) {
	f.over.Store(true)
	if attempt := f.attempted.Load(); attempt != nil && attempt.term == term {
		f.won.Store(attempt)
	}
}

// runSurveys keeps the verdict up to date until the replica has a leader.
func (g *Group) runSurveys(ctx context.Context) {
	began := time.Now()
	s := surveyor{heartbeat: g.env.Heartbeat, isNew: g.env.AwaitNodesUntil.IsZero(), isMeta: g.opts.Meta}
	for !g.hasHadLeader() {
		positions := g.env.Survey(ctx, g.gid)
		positions[g.env.Node] = g.Position()
		var voters []string
		if r := g.raft.Load(); r != nil {
			voters = r.voters()
		}
		for _, id := range voters {
			if _, isKnown := positions[id]; !isKnown {
				positions[id] = Position{Presence: Unreachable}
			}
		}
		v, waitFor := s.judge(positions, voters)
		old := g.first.verdict.Swap(&v)
		if old == nil || !old.equal(v) {
			await.Wake(g.turnCheck)
		}
		pause := min(max(time.Since(began)/pollDivisor, surveyMin), surveyMax)
		if waitFor > 0 {
			pause = min(pause, waitFor) // all groups stop waiting together, and so choose among the same nodes
		}
		if !await.For(ctx, pause) {
			return
		}
	}
	await.Wake(g.turnCheck)
}

// surveyor turns successive surveys into verdicts.
type surveyor struct {
	heartbeat     time.Duration
	isNew         bool // the replica was created by this process
	isMeta        bool
	majoritySince time.Time // since when a majority has responded, without a leader
	decidedAt     time.Time // when the wait for other nodes ended
}

// judge returns the verdict on a survey, and how much longer the replicas wait for unreachable nodes.
func (s *surveyor) judge(positions map[string]Position, voters []string) (v verdict, waitFor time.Duration) {
	found := map[Presence]bool{}
	responding, hasLeader := 0, false
	for id, p := range positions {
		found[p.Presence] = true
		hasLeader = hasLeader || p.leads
		waitFor = max(waitFor, p.waitFor)
		if v.longest.isBefore(p.last) {
			v.longest = p.last
		}
		if p.Presence > Opening && slices.Contains(voters, id) {
			responding++
		}
	}
	if s.majoritySince.IsZero() || hasLeader || len(voters) > 0 && responding <= len(voters)/2 {
		s.majoritySince, s.decidedAt = time.Now(), time.Now()
	}
	switch {
	case found[running]: // that replica was not restored, so there is no later instant to wait for
	case s.isNew:
		v.skipsTerms = found[Unreachable] && !s.isMeta // a later disk may already have a group of this number
	default:
		v.skipsTerms = found[Unreachable] || found[Opening]
		expectsNode := found[Opening] || found[Unreachable] && waitFor > 0
		v.waits = expectsNode && time.Since(s.majoritySince) < openingHeartbeats*s.heartbeat
	}
	if v.waits {
		s.decidedAt = time.Now()
	}
	if time.Since(s.decidedAt) > preferenceHeartbeats*s.heartbeat {
		v.longest, v.isOverdue = entryID{}, true
	}
	if !s.isNew { // a new group waits for each voter's turn; see firstElectionStagger
		v.passedOver = slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return !positions[id].last.isBefore(v.longest) })
	}
	return v, waitFor
}
