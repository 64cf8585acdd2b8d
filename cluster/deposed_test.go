package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
	"warren/cluster/transport"
)

// A deposed leader must learn the follower's higher term. Otherwise its own term would advance by only one
// per election, and the follower would depose it again each time.
func TestDeposedLeaderLearnsFollowerTerm(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		leader := nodes[0].newTransport(7, new(transport.Health), time.Time{}, nil, raftgroup.Options{})
		defer leader.Close()
		follower := nodes[1].newTransport(7, new(transport.Health), time.Time{}, nil, raftgroup.Options{})
		defer follower.Close()
		go func() { q := <-follower.Consumer(); q.Respond(&raft.AppendEntriesResponse{Term: 12}, nil) }()
		var r raft.AppendEntriesResponse
		clustertest.Must(t, leader.AppendEntries("", raft.ServerAddress(nodes[1].id), &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 5, PrevLogTerm: 3}, &r))
		if got := leader.Votes.RejectedByTerm(); got != 12 {
			t.Errorf("recorded term = %d, want 12", got)
		}
	})
}
