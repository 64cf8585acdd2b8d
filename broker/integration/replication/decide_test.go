package replication

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

func TestDeposedMetadataLeaderCannotDecide(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		oldLeader, newLeader := h.Nodes[0], h.Nodes[2]
		err := oldLeader.Metadata().Decide(t.Context(), func(meta.Current) ([]meta.Op, error) {
			h.SetLeader(mq.MetadataGroup, newLeader)
			return []meta.Op{meta.UserDelete{Name: "guest"}}, nil
		})
		if err == nil || newLeader.View().User("guest") == nil {
			t.Errorf("got %v, want an error and no change", err)
		}
		decide := func(meta.Current) ([]meta.Op, error) { return []meta.Op{meta.UserDelete{Name: "guest"}}, nil }
		if err := oldLeader.Metadata().Decide(t.Context(), decide); err != nil || newLeader.View().User("guest") == nil {
			t.Errorf("Decide on a follower = %v, want nil and no change", err)
		}
		if err := newLeader.Metadata().Decide(t.Context(), decide); err != nil || newLeader.View().User("guest") != nil {
			t.Errorf("the leader's decision was not committed: %v", err)
		}
	})
}

// A starting node registers itself. Its request arrives before the metadata leader has applied the node's
// removal.
func TestNodeStartingDuringRemovalStaysRemoved(t *testing.T) {
	for name, entriesBefore := range map[string]int{"in the next entry": 0, "in the same entry": 1} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				leader, removedNode := h.Nodes[0], h.Nodes[2]
				h.SetCommitDelay(mq.MetadataGroup, 100*time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				var requests sync.WaitGroup
				propose := func(n *brokertest.Node, ops ...meta.Op) {
					requests.Go(func() { _, _ = n.Propose(ctx, ops...) })
					synctest.Wait()
				}
				for range entriesBefore {
					propose(leader, meta.SettingPut{Name: "other", Value: "1"})
				}
				propose(leader, leader.View().ForgetNode(removedNode.ID)...)
				propose(removedNode, meta.NodePut{ID: removedNode.ID, Name: "back"}, meta.IncarnationBegin{Node: removedNode.ID})
				requests.Wait()
				if v := leader.View(); !v.IsForgotten(removedNode.ID) || v.NodeByID(removedNode.ID) != nil {
					t.Errorf("forgotten = %v, member = %v, want true and nil", v.IsForgotten(removedNode.ID), v.NodeByID(removedNode.ID))
				}
			})
		})
	}
}
