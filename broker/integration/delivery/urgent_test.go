package delivery

import (
	"context"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestGetDoesNotWaitForSettlementCommit(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.MustDeclare(t, mq.QueueDeclare{Name: "busy", Durable: true})
	for _, body := range []string{"a", "b", "c"} {
		s.PublishTo(t, "", "q", body, -1)
	}
	first := s.MustGet(t, "q") // commits a delivered high-water mark
	blocked, unblock := h.StallProposals(1)
	h.Nodes[0].Connect(t).MustPublish(t, "busy", "x", nil, 0)
	<-blocked // nothing is committed from here on
	s.MustSettle(t, mq.Ack, first)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	second, ok, err := s.Get(ctx, "q", false)
	if err != nil || !ok {
		t.Fatalf("no message while the ack is not committed: %v, %v", ok, err)
	}
	if string(second.Content.Body()) != "b" || second.Redelivered || second.Remaining != 1 {
		t.Errorf("got %q, redelivered=%v, %d remaining; want b, false, 1", second.Content.Body(), second.Redelivered, second.Remaining)
	}
	unblock()
	s.MustSettle(t, mq.Ack, second, s.MustGet(t, "q"))
	h.AwaitEmpty(t, "q")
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
