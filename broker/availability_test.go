package broker

import (
	"strings"
	"testing"
	"time"

	"warren/mq"
)

func TestDeclareUsesLeaderlessGroupWhoseNodesRun(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		home := h.nodes[0]
		for _, n := range h.nodes {
			n.Shard(1).Follow()
		}
		if g, err := home.Placer.GroupFor(t.Context(), nil); g != 1 || err != nil {
			t.Errorf("without a leader, GroupFor = %d, %v; want group 1", g, err)
		}
		for _, n := range h.nodes {
			if leader, _, ok := n.Leader(1); ok {
				t.Errorf("%s reports the leader %s, which has resigned", n.id, leader)
			}
		}

		time.AfterFunc(time.Second, func() { h.setLeader(1, h.nodes[1]) })
		if g, err := home.Placer.GroupFor(t.Context(), nil); g != 1 || err != nil {
			t.Errorf("during an election, GroupFor = %d, %v; want group 1", g, err)
		}
	})
}

func TestDeclareFailsWithoutMajorityOfNodes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		for _, n := range h.nodes {
			n.Shard(1).Follow()
		}
		for _, n := range h.nodes[1:] {
			h.disconnect(h.nodes[0], n)
		}
		_, err := h.nodes[0].Placer.GroupFor(t.Context(), nil)
		if e, ok := err.(*mq.Error); !ok || !e.ChannelOnly || !strings.Contains(e.Text, "no Raft group for it has a majority") {
			t.Errorf("GroupFor = %v, want a channel error that gives the reason", err)
		}
	})
}
