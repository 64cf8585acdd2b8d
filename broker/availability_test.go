package broker

import (
	"strings"
	"testing"
	"time"

	"warren/mq"
)

func TestDeclareFailsIfNoGroupIsAvailable(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		home := h.nodes[0]
		for _, n := range h.nodes {
			n.Shard(1).Follow()
		}
		_, err := home.Placer.GroupFor(t.Context(), nil)
		if e, ok := err.(*mq.Error); !ok || !e.ChannelOnly || !strings.Contains(e.Text, "no Raft group for it has a majority") {
			t.Errorf("GroupFor = %v, want a channel error that gives the reason", err)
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

func TestBackupIgnoresUnavailableGroupWithoutQueues(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1).withNewestLevel(t)
		for _, n := range h.nodes {
			n.Shard(1).Follow()
		}
		if omitted := h.nodes[0].mustCapture(t).Omitted(); len(omitted) > 0 {
			t.Errorf("the backup omits %v, want nothing", omitted)
		}
	})
}
