package broker

import (
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestADecisionOfADeposedMetadataLeaderIsNotCommitted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		old, next := h.nodes[0], h.nodes[2]
		err := old.meta.Decide(t.Context(), func(meta.Current) ([]meta.Op, error) {
			h.lead(mq.MetadataGroup, next)
			return []meta.Op{meta.UserDelete{Name: "guest"}}, nil
		})
		if err == nil || next.View().User("guest") == nil {
			t.Errorf("got %v, want an error and no change", err)
		}
		decide := func(meta.Current) ([]meta.Op, error) { return []meta.Op{meta.UserDelete{Name: "guest"}}, nil }
		if err := old.meta.Decide(t.Context(), decide); err != nil || next.View().User("guest") == nil {
			t.Errorf("a follower has decided: %v", err)
		}
		if err := next.meta.Decide(t.Context(), decide); err != nil || next.View().User("guest") != nil {
			t.Errorf("the leader's decision was not committed: %v", err)
		}
	})
}
