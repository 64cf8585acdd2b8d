package delivery

import (
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestGetDoesNotWaitForSettlementCommit(t *testing.T) {
	withReserve(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) {
		first := s.MustGet(t, "q")
		h.DelayCommit(t, 1)
		s.MustSettle(t, mq.Ack, first)

		second := s.MustGet(t, "q")
		if second.Seq != first.Seq+1 || second.Redelivered {
			t.Errorf("got message %d with redelivered=%v, want %d and false", second.Seq, second.Redelivered, first.Seq+1)
		}
	})
}

func TestOnlyTransactionSettlementsAreUrgent(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	for _, body := range []string{"a", "b"} {
		s.PublishTo(t, "", "q", body, -1)
	}
	a, b := s.MustGet(t, "q"), s.MustGet(t, "q")
	held := []mq.Held{a.Held(), b.Held()}
	blocked, unblock := h.StallProposals(1)
	h.Nodes[0].Connect(t).MustPublish(t, "q", "c", nil, 0)
	<-blocked // the proposer is blocked, so later batches are queued
	acks := brokertest.NewConfirms()
	for i, c := range []mq.Confirmer{nil, acks} {
		if err := s.Settle(t.Context(), mq.Settlement{Verdict: mq.Ack, Held: held[i : i+1], Confirm: c}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
	}
	shard := h.Nodes[0].Shard(1)
	testwait.For(t, "both settlements", func() bool { return shard.Status(0).Gathered == 2 })
	if n := shard.Status(0).Urgent; n != 1 {
		t.Errorf("%d settlements are urgent, want only the one that a transaction waits for", n)
	}
	unblock()
	testwait.For(t, "the commit", func() bool { return acks.Count() == 1 })
}
