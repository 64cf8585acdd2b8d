package raftgroup

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
)

// newStoppedCluster returns a stopped cluster of three that has had a leader, and its nodes in election
// order.
func newStoppedCluster(t *testing.T) (c *memCluster, order []*memNode) {
	c = newMemCluster(t, 3, 3, false)
	c.start()
	l := c.leader()
	c.mustProposeMany(l, "e", 10)
	c.waitConverged(l)
	commonLast := l.group.LastIndex()
	for _, n := range c.nodes {
		commonLast = min(commonLast, n.group.LastIndex())
	}
	c.stop()
	for _, n := range c.nodes { // equalize the logs and terms, so that they do not decide the election
		withStores(t, n, func(s *groupStores) {
			last, err := s.log.LastIndex()
			clustertest.Must(t, err)
			if last > commonLast {
				clustertest.Must(t, s.log.DeleteRange(commonLast+1, last))
			}
			clustertest.Must(t, s.stable.SetUint64([]byte("CurrentTerm"), 1000))
		})
	}
	c.net.startPromise, c.heartbeat = time.Second, time.Minute // keeps Raft's own timers from interfering
	return c, c.electionOrder()
}

// The initial members open a group at different times. The preferred node is the first in election order.
func TestFirstElectionWaitsForPreferredNode(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 3, false)
		c.heartbeat = time.Minute // keeps Raft's own timers from interfering
		defer c.stop()
		order := c.electionOrder()
		clustertest.Must(t, c.open(order[1]))
		clustertest.Must(t, c.open(order[2]))
		clustertest.Pause(firstElectionStagger - 100*time.Millisecond)
		clustertest.Must(t, c.open(order[0]))
		if l := c.leader(); l != order[0] {
			t.Errorf("%s leads, want %s", l.id, order[0].id)
		}
	})
}

func TestFirstElectionWithoutPreferredNode(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 3, false)
		c.heartbeat = time.Minute
		defer c.stop()
		order := c.electionOrder()
		clustertest.Must(t, c.open(order[1]))
		clustertest.Must(t, c.open(order[2]))
		begin := time.Now()
		l := c.leader()
		if took := time.Since(begin); l != order[1] || took > firstElectionStagger+100*time.Millisecond {
			t.Errorf("%s leads after %s, want %s", l.id, took, order[1].id)
		}
	})
}

// electionOrder returns the nodes in the order in which they campaign.
func (c *memCluster) electionOrder() []*memNode {
	nodes := slices.Clone(c.nodes)
	slices.SortFunc(nodes, func(a, b *memNode) int {
		return rotatedRank(c.opts.Bootstrap, a.id, testGroup) - rotatedRank(c.opts.Bootstrap, b.id, testGroup)
	})
	return nodes
}

// The first node in election order may restart before the others. Each node withholds its vote for a fixed
// time after its own restart.
func TestElectionAfterRestartWaitsForLateVoters(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, order := newStoppedCluster(t)
		defer c.stop()
		clustertest.Must(t, c.open(order[0]))
		clustertest.Pause(200 * time.Millisecond)
		for _, n := range order[1:] {
			clustertest.Must(t, c.open(n))
		}
		begin := time.Now()
		l := c.leader()
		if took := time.Since(begin); l != order[0] || took > c.net.startPromise+100*time.Millisecond { // the time for which the others withhold their votes, plus one poll
			t.Errorf("%s leads after %s, want %s", l.id, took, order[0].id)
		}
	})
}

func TestNextVoterCampaignsIfPreferredIsBehind(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, order := newStoppedCluster(t)
		defer c.stop()
		withStores(t, order[0], func(s *groupStores) { // its log is shorter than the others'
			last, err := s.log.LastIndex()
			clustertest.Must(t, err)
			clustertest.Must(t, s.log.DeleteRange(5, last))
		})
		c.start()
		begin := time.Now()
		l := c.leader()
		// The third node may win instead of the second, if the second missed the last term before the stop.
		if took := time.Since(begin); l == order[0] || took > c.net.startPromise+2*electionStagger+100*time.Millisecond {
			t.Errorf("%s leads after %s", l.id, took)
		}
	})
}

// newSlowTimerCluster starts a cluster of three whose heartbeat timeout is so long that Raft's own timers
// have no effect.
func newSlowTimerCluster(t *testing.T) (c *memCluster, leader *memNode, others []*memNode) {
	return newSlowTimerClusterOf(t, 3)
}

func newSlowTimerClusterOf(t *testing.T, size int) (c *memCluster, leader *memNode, others []*memNode) {
	c = newMemCluster(t, size, size, false)
	c.heartbeat = 10 * time.Second
	c.start()
	leader = c.leader()
	c.mustProposeMany(leader, "e", 10)
	c.waitConverged(leader)
	return c, leader, c.others(leader)
}

func TestIsolatedLeaderReplacedAfterLease(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		c.net.isolate(l.id, true)
		begin := time.Now()
		next := c.leader(others...)
		took := time.Since(begin)
		if lease := transport.FractionOf(c.heartbeat, transport.LeaseFraction); took < lease-c.heartbeat/5 || took > transport.FractionOf(c.heartbeat, transport.PromiseFraction)+2*electionStagger {
			t.Errorf("%s leads after %s; the lease lasts %s", next.id, took, lease)
		}
	})
}

func TestCrashedLeaderReplacedImmediately(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		c.crash(l)
		begin := time.Now()
		next := c.leader(others...)
		if took := time.Since(begin); took > 50*time.Millisecond {
			t.Errorf("%s leads after %s", next.id, took)
		}
	})
}

func TestCrashedLeaderReplacedWhenPreferredIsBehind(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		first, second := others[0], others[1]
		if rotatedRank([]string{first.id, second.id}, first.id, testGroup) != 0 {
			first, second = second, first
		}
		c.net.isolate(first.id, true)
		c.mustProposeMany(l, "f", 10)
		c.net.isolate(l.id, true)
		c.net.isolate(first.id, false)
		c.crash(l)
		begin := time.Now()
		next := c.leader(others...)
		if took := time.Since(begin); next != second || took > 50*time.Millisecond {
			t.Errorf("%s leads after %s, want %s at once", next.id, took, second.id)
		}
	})
}

// Otherwise both voters would campaign at once after a crash, and split the vote.
func TestVoterThatHasCaughtUpKeepsItsTurn(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 3, false)
		c.heartbeat = time.Second
		c.start()
		defer c.stop()
		l := c.leader()
		first, second := c.others(l)[testGroup%2], c.others(l)[(testGroup+1)%2]
		rankOfSecond := func() int {
			r := second.group.raft.Load()
			return electionRank(r.transport.Promise(), r.voters(), second.id, testGroup, r.CurrentTerm())
		}
		c.mustProposeMany(l, "a", 3)
		c.waitConverged(l)
		c.net.cutLink(l.id, first.id)
		c.mustProposeMany(l, "b", 3)
		clustertest.Pause(c.heartbeat)
		if rankOfSecond() != 0 {
			t.Fatal("the second voter would wait for one that is behind")
		}
		c.net.isolate(l.id+first.id, false)
		c.waitConverged(l)
		clustertest.Pause(c.heartbeat)
		if rankOfSecond() != 1 {
			t.Error("the second voter would take the turn of the first")
		}
	})
}

func TestCrashedLeaderReplacedWhenBothSparesComeFirst(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerClusterOf(t, 5)
		defer c.stop()
		isolateSpares := func(isolated bool) {
			for rank := range 2 {
				c.net.isolate(others[(testGroup+rank)%len(others)].id, isolated)
			}
		}
		isolateSpares(true)
		c.mustProposeMany(l, "f", 10)
		c.net.isolate(l.id, true)
		isolateSpares(false)
		c.crash(l)
		begin := time.Now()
		next := c.leader(others...)
		if time.Since(begin) > electionStagger/2 {
			t.Errorf("%s leads after %s", next.id, time.Since(begin))
		}
	})
}

// crash isolates a node permanently, and reports its exit to the others.
func (c *memCluster) crash(n *memNode) {
	c.net.isolate(n.id, true)
	c.net.mu.Lock()
	c.net.exitedNodes[n.id] = true
	c.net.mu.Unlock()
	for _, o := range c.others(n) {
		o.group.CheckLeader()
	}
}

// Two simultaneous candidates get one vote each.
func TestSplitVoteRetriedQuickly(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		for _, n := range others {
			c.net.isolate(n.id, true)
			n.group.InjectTimeoutNow()
		}
		c.crash(l)
		c.eventually("both are candidates", func() bool {
			return others[0].group.Stats().State == "Candidate" && others[1].group.Stats().State == "Candidate"
		})
		begin := time.Now()
		for _, n := range others {
			c.net.isolate(n.id, false)
		}
		next := c.leader(others...)
		if took := time.Since(begin); took > time.Second {
			t.Errorf("%s leads after %s", next.id, took)
		}
	})
}

func TestPartitionedFollowerDoesNotDeposeLeader(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		_, term, _ := l.group.Leader()
		c.net.cutLink(l.id, others[0].id)
		clustertest.Pause(time.Minute)
		if leader, currentTerm, _ := l.group.Leader(); leader != l.id || currentTerm != term {
			t.Errorf("%s leads in term %d, want %s in %d", leader, currentTerm, l.id, term)
		}
	})
}

// A leader steps down when it sees a newer term on any node.
func TestElectionFollowsStepDownImmediately(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		_, term, _ := l.group.Leader()
		others[0].group.raft.Load().transport.Inject(&raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term + 7, LeadershipTransfer: true})
		begin := time.Now()
		c.eventually("a leader of a newer term", func() bool {
			_, currentTerm, ok := l.group.Leader()
			_, leads := c.leader().group.LeadingTerm()
			return ok && leads && currentTerm > term
		})
		// The next heartbeat reveals the term within a fifth of the timeout. Raft's own timer needs a whole one.
		if took := time.Since(begin); took > c.heartbeat/2 {
			t.Errorf("the election took %s", took)
		}
	})
}

// The node with the longer log was down while the other node raised its term in failed elections.
func TestVoterWithOlderTermElectedQuickly(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, order := newStoppedCluster(t)
		defer c.stop()
		first, second := order[0], order[1]
		withStores(t, second, func(s *groupStores) {
			last, err := s.log.LastIndex()
			clustertest.Must(t, err)
			clustertest.Must(t, s.log.DeleteRange(last, last))
			clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, 1005))
		})
		clustertest.Must(t, c.open(first))
		clustertest.Must(t, c.open(second))
		begin := time.Now()
		if l, took := c.leader(first, second), time.Since(begin); l != first || took > c.net.startPromise+time.Second {
			t.Errorf("%s leads after %s", l.id, took)
		}
	})
}

// slowVoterTransport simulates voters that respond after a delay, and one that is dead.
type slowVoterTransport struct {
	*memTransport
	deadID string
	delay  time.Duration
}

func (f slowVoterTransport) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, _ *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if string(id) == f.deadID {
		return clustertest.Err
	}
	clustertest.Pause(f.delay)
	r.Granted = true
	return nil
}

func TestPollWaitsForSlowVoter(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerCluster(t)
		defer c.stop()
		g := others[0].group
		r := g.raft.Load()
		slowRun := &raftRun{Raft: r.Raft, transport: slowVoterTransport{r.transport.(*memTransport), l.id, 3 * pollNextWait}}
		if !g.pollPreVotes(t.Context(), slowRun, c.opts.Bootstrap, new(uint64)) {
			t.Error("poll did not wait for the slow voter")
		}
	})
}

// unevenVoterTransport is a slowVoterTransport with one voter that responds at once.
type unevenVoterTransport struct {
	slowVoterTransport
	fastID string
}

func (f unevenVoterTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if string(id) == f.fastID {
		f.delay = 0
	}
	return f.slowVoterTransport.RequestPreVote(id, to, q, r)
}

func TestPollWaitsForSecondGrant(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerClusterOf(t, 5)
		defer c.stop()
		g := others[0].group
		r := g.raft.Load()
		slow := slowVoterTransport{r.transport.(*memTransport), l.id, 3 * pollNextWait}
		if !g.pollPreVotes(t.Context(), &raftRun{Raft: r.Raft, transport: unevenVoterTransport{slow, others[1].id}}, c.opts.Bootstrap, new(uint64)) {
			t.Error("poll did not wait for the slow voters")
		}
	})
}

// The leader crashes, the first in turn is cut off, and only the last in turn has all entries.
func TestSilentVoterDelaysElectionOnce(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l, others := newSlowTimerClusterOf(t, 5)
		defer c.stop()
		var ids []string
		for _, n := range others {
			ids = append(ids, n.id)
		}
		slices.SortFunc(others, func(a, b *memNode) int { return rotatedRank(ids, a.id, testGroup) - rotatedRank(ids, b.id, testGroup) })
		silent, behind, complete := others[0], others[1:3], others[3]
		for _, n := range behind {
			c.net.isolate(n.id, true)
		}
		c.mustProposeMany(l, "f", 10)
		c.net.isolate(l.id, true)
		c.net.isolate(silent.id, true)
		for _, n := range behind {
			c.net.isolate(n.id, false)
		}
		c.crash(l)
		begin := time.Now()
		next := c.leader(others[1:]...)
		if took := time.Since(begin); next != complete || took > electionStagger+50*time.Millisecond {
			t.Errorf("%s leads after %s, want %s after one turn", next.id, took, complete.id)
		}
	})
}

func TestPollDoesNotChangeTerm(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := newConvergedCluster(t)
		defer c.stop()
		_, term, _ := l.group.Leader()
		for _, n := range c.nodes {
			if wins := n.group.pollPreVotes(t.Context(), n.group.raft.Load(), c.opts.Bootstrap, new(uint64)); n != l && wins {
				t.Errorf("%s would win while %s leads", n.id, l.id)
			}
		}
		clustertest.Pause(time.Second)
		for _, n := range c.nodes {
			if leader, currentTerm, _ := n.group.Leader(); leader != l.id || currentTerm != term {
				t.Errorf("%s follows %s in term %d, want %s in %d", n.id, leader, currentTerm, l.id, term)
			}
		}
	})
}

func TestLastEntryFallsBackToSnapshot(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		_, order := newStoppedCluster(t)
		withStores(t, order[0], func(s *groupStores) {
			index, term, err := s.lastEntry()
			if err != nil || index < 10 || term == 0 {
				t.Errorf("last entry of the log = %d of term %d, %v", index, term, err)
			}
			sink, err := s.snapshots.Create(raft.SnapshotVersionMax, index+5, term+1, raft.Configuration{}, 1, nil)
			clustertest.Must(t, err)
			clustertest.Must(t, sink.Close())
			clustertest.Must(t, s.log.DeleteRange(1, index))
			if gotIndex, gotTerm, err := s.lastEntry(); err != nil || gotIndex != index+5 || gotTerm != term+1 {
				t.Errorf("got %d of term %d, %v", gotIndex, gotTerm, err)
			}
		})
	})
}

func TestCandidateWaitsForVotes(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, others := newSlowTimerCluster(t)
		defer c.stop()
		for _, n := range c.nodes {
			c.net.isolate(n.id, true)
		}
		g := others[0].group
		clustertest.Pause(g.raft.Load().transport.Promise().Duration())
		e := election{campaignedAt: time.Now()}
		if wait := e.advance(t.Context(), g); wait != transport.ElectionMax {
			t.Errorf("next step after %s, want %s", wait, transport.ElectionMax)
		}
	})
}
