package raftgroup

import (
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

func TestStaleVoterVotesForNewMember(t *testing.T) {
	t.Parallel()
	for name, sawNonvoter := range map[string]bool{"unknown": false, "known as a nonvoter": true} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, leader := startMemCluster(t, 4, 3, false)
				rest := c.others(leader)
				removed, lagging, added := rest[0], rest[1], rest[2]
				if sawNonvoter {
					clustertest.Must(t, leader.group.AddNonvoter(t.Context(), added.id, 0))
				}
				c.mustPropose(leader, "before")
				c.eventually("replication", func() bool { return lagging.group.LastIndex() == leader.group.LastIndex() })
				c.close(lagging)
				clustertest.Must(t, leader.group.AddVoter(t.Context(), added.id, 0))
				clustertest.Must(t, leader.group.RemoveServer(t.Context(), removed.id, 0))
				c.close(removed)
				c.mustPropose(leader, "after")
				c.net.isolate(leader.id, true) // so that it cannot transfer leadership
				c.close(leader)

				clustertest.Must(t, c.open(lagging))
				c.mustPropose(c.leader(added), "after failover")
				c.waitConverged(added)
			})
		})
	}
}

// The other two replicas still count the removed replica as a voter, but it cannot vote for them because its
// log is longer.
func TestElectionWhenOnlyRemovedReplicaHasRemoval(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 4, 4, false)
		configEntry := func(index, term uint64, nodes []*memNode) *raft.Log {
			var conf raft.Configuration
			for _, n := range nodes {
				conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(n.id), Address: raft.ServerAddress(n.id)})
			}
			return &raft.Log{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)}
		}
		running, removed := c.nodes[1:], c.nodes[3] // the first node led in term 2, and is lost
		for _, n := range running {
			withStores(t, n, func(s *groupStores) {
				clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, 2))
				clustertest.Must(t, s.log.StoreLogs([]*raft.Log{configEntry(1, 1, c.nodes), {Index: 2, Term: 2, Data: []byte("committed")}}))
				if n == removed {
					clustertest.Must(t, s.log.StoreLog(configEntry(3, 2, c.nodes[:3])))
				}
			})
			clustertest.Must(t, c.open(n))
		}
		defer c.stop()
		leader := c.leader(c.nodes[1:3]...)
		c.mustPropose(leader, "next")
		if got, _ := leader.machine.Read(); len(got) != 2 {
			t.Errorf("the leader has applied %q", got)
		}
	})
}

func TestUnknownCandidateNeedsNewerLogAndNoPromise(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader := newConvergedCluster(t)
		defer c.stop()
		voter := c.others(leader)[0]
		outsider := c.net.join("outsider", &leader.group.health)
		defer outsider.Close()
		term, last := voter.group.Term(), voter.group.LastIndex()
		requestVotes := func(lastIndex, lastTerm uint64) (preVote, vote bool) {
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("outsider"), Addr: []byte("outsider")}
			var p raft.RequestPreVoteResponse
			var v raft.RequestVoteResponse
			clustertest.Must(t, outsider.RequestPreVote("", raft.ServerAddress(voter.id),
				&raft.RequestPreVoteRequest{RPCHeader: header, Term: term + 5, LastLogIndex: lastIndex, LastLogTerm: lastTerm}, &p))
			clustertest.Must(t, outsider.RequestVote("", raft.ServerAddress(voter.id),
				&raft.RequestVoteRequest{RPCHeader: header, Term: term + 5, LastLogIndex: lastIndex, LastLogTerm: lastTerm}, &v))
			return p.Granted, v.Granted
		}
		checkRefused := func(name string, lastIndex, lastTerm uint64) {
			if preVote, vote := requestVotes(lastIndex, lastTerm); preVote || vote || voter.group.Term() != term {
				t.Errorf("%s: pre-vote %v, vote %v, term %d after %d", name, preVote, vote, voter.group.Term(), term)
			}
		}
		checkRefused("the leader has a lease", last+1, term)
		for _, n := range c.others(voter) {
			c.net.cutLink(voter.id, n.id)
		}
		clustertest.Pause(2 * c.heartbeat)
		checkRefused("the same log", last, term)
		checkRefused("a longer log of an older term", last+9, term-1)
		if preVote, vote := requestVotes(last-1, term+1); !preVote || !vote {
			t.Errorf("a shorter log of a newer term: pre-vote %v, vote %v", preVote, vote)
		}
	})
}

// Raft makes a non-voting leader step down only if that leader commits its own demotion. A replica whose
// demotion is already committed must therefore not be elected.
func TestCommittedDemotionPreventsCampaign(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader := startMemCluster(t, 4, 4, false)
		rest := c.others(leader)
		demoted, lagging, upToDate := rest[0], rest[1], rest[2]
		c.mustPropose(leader, "before")
		c.waitConverged(leader)
		c.close(lagging)
		clustertest.Must(t, leader.group.DemoteVoter(t.Context(), demoted.id, 0))
		c.mustPropose(leader, "after")
		c.waitConverged(leader)
		c.close(upToDate)
		leader.group.Propose([]byte("not committed"), func(any, error) {})
		c.eventually("replication", func() bool { return demoted.group.LastIndex() > leader.group.CommitIndex() })
		c.net.isolate(leader.id, true) // so that it cannot transfer leadership
		c.close(leader)

		clustertest.Must(t, c.open(lagging))
		clustertest.Pause(5 * c.heartbeat) // the lagging replica asks the demoted replica for a vote
		c.net.cutLink(upToDate.id, lagging.id)
		clustertest.Must(t, c.open(upToDate))
		clustertest.Pause(10 * c.heartbeat)
		c.net.isolate(upToDate.id+lagging.id, false)
		if next := c.leader(); next == demoted {
			t.Error("the demoted replica leads")
		}
	})
}
