package undo

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPolicyKeepsWhatItDropsAtOnceAndNothingLater(t *testing.T) {
	for name, policy := range map[string][]any{
		"dropped":    {"max-length", int64(10)},
		"unroutable": {"dead-letter-exchange", "missing", "max-length", int64(10)},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				const n = 10_000
				s, want := fill(t, h, n)
				h.Administer(brokertest.PolicyOf("q", policy...))
				brokertest.AdvanceTime(time.Second)
				s.PublishAll(t, "", "q", "later")
				brokertest.AdvanceTime(time.Second)

				entries := h.Nodes[0].ListTrash(t)
				e := entries[len(entries)-1] // a later dead letter has an entry of its own
				if e.Kind != trash.PolicyDrop || e.Name != "p" || e.Messages != n-10 {
					t.Errorf("the oldest entry is %+v", e)
				}
				h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
				h.Nodes[0].MustUndo(t, e, trash.UndoOptions{})
				wantQueue(t, s, "q", slices.Concat(want[:n-10], want[n-9:], []string{"later"}))
			})
		})
	}
}

func TestNewLeaderKeepsWhatAPolicyStillDrops(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		const n = 20_000
		s, _ := fill(t, h, n)
		g := h.GroupOf("q")
		h.SetCommitDelay(g, 10*time.Millisecond)
		h.Administer(brokertest.PolicyOf("q", "max-length", int64(10)))

		brokertest.AdvanceTime(25 * time.Millisecond)
		h.SetLeader(g, h.Nodes[2])
		testwait.For(t, "the drops", func() bool { return s.ReadyCount(t, "q") == 10 })
		brokertest.AdvanceTime(time.Second)
		h.Nodes[0].OnlyEntry(t, trash.PolicyDrop, n-10)
	})
}

func TestOnePolicyIsOneEntry(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 20)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q2", Durable: true})
		s.PublishNumbers(t, "q2", 20)
		h.Administer(brokertest.PolicyOf("q", "max-length", int64(0)))
		brokertest.AdvanceTime(time.Second)
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.PolicyDrop, 40), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
		wantQueue(t, s, "q2", want)
	})
}

func TestPermanentPolicyIsNotCoveredByAnEarlierOne(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		fill(t, h, 20)
		h.Administer(brokertest.PolicyOf("q", "max-length", int64(100)))

		ctx := mq.WithDisposal(t.Context(), mq.Disposal{Permanent: true})
		if _, err := h.Nodes[0].Operator().Administer(ctx, brokertest.PolicyOf("q", "max-length", int64(0))); err != nil {
			t.Fatal(err)
		}
		wantNothingKept(t, h)
	})
}

func TestForcedUndoSaysWhatALimitDrops(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		fill(t, h, 10)
		h.Administer(brokertest.PolicyOf("q", "max-length", int64(4)))
		brokertest.AdvanceTime(time.Second)

		n := h.Nodes[0]
		plan, err := n.Trash().PlanUndo(t.Context(), n.ListTrash(t)[0], trash.UndoOptions{Force: true})
		if err != nil || len(plan.Notes) != 1 || !strings.Contains(plan.Notes[0], "drop 6 of 10") {
			t.Errorf("plan %+v, error %v", plan, err)
		}
	})
}
