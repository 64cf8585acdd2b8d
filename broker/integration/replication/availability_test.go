package replication

import (
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

func TestDeclareUsesLeaderlessGroupWhoseNodesRun(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home := h.Nodes[0]
		for _, n := range h.Nodes {
			n.Shard(1).Follow()
		}
		if g, err := home.Placer.GroupFor(t.Context(), nil); g != 1 || err != nil {
			t.Errorf("without a leader, GroupFor = %d, %v; want group 1", g, err)
		}
		for _, n := range h.Nodes {
			if leader, _, ok := n.Leader(1); ok {
				t.Errorf("%s reports the leader %s, which has resigned", n.ID, leader)
			}
		}

		time.AfterFunc(time.Second, func() { h.SetLeader(1, h.Nodes[1]) })
		if g, err := home.Placer.GroupFor(t.Context(), nil); g != 1 || err != nil {
			t.Errorf("during an election, GroupFor = %d, %v; want group 1", g, err)
		}
	})
}

func TestDeclareFailsWithoutMajorityOfNodes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		for _, n := range h.Nodes {
			n.Shard(1).Follow()
		}
		for _, n := range h.Nodes[1:] {
			h.Disconnect(h.Nodes[0], n)
		}
		_, err := h.Nodes[0].Placer.GroupFor(t.Context(), nil)
		if e, ok := err.(*mq.Error); !ok || !e.ChannelOnly || !strings.Contains(e.Text, "no Raft group for it has a majority") {
			t.Errorf("GroupFor = %v, want a channel error that gives the reason", err)
		}
	})
}
