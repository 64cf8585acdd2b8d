package broker

import (
	"context"
	"testing"
	"time"

	"warren/internal/testwait"
	"warren/mq"
)

func TestGetDoesNotWaitForSettlementCommit(t *testing.T) {
	h := newCluster(t, 2, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	s.mustDeclare(t, mq.QueueDeclare{Name: "busy", Durable: true})
	for _, body := range []string{"a", "b", "c"} {
		s.publishTo(t, "", "q", body, -1)
	}
	first := s.mustGet(t, "q") // commits a delivered high-water mark
	blocked, unblock := h.stallProposals(1)
	h.nodes[0].open(t).mustPublish(t, "busy", "x", nil, 0)
	<-blocked // nothing is committed from here on
	s.settle(t, mq.Ack, first)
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
	s.settle(t, mq.Ack, second, s.mustGet(t, "q"))
	h.awaitEmpty(t, "q")
}

func TestOnlyTransactionSettlementsAreUrgent(t *testing.T) {
	h := newCluster(t, 2, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	for _, body := range []string{"a", "b"} {
		s.publishTo(t, "", "q", body, -1)
	}
	a, b := s.mustGet(t, "q"), s.mustGet(t, "q")
	held := []mq.Held{a.Held(), b.Held()}
	blocked, unblock := h.stallProposals(1)
	h.nodes[0].open(t).mustPublish(t, "q", "c", nil, 0)
	<-blocked // the proposer is blocked, so later batches are queued
	acks := newConfirms()
	for i, c := range []mq.Confirmer{nil, acks} {
		if err := s.Settle(t.Context(), mq.Settlement{Verdict: mq.Ack, Held: held[i : i+1], Confirm: c}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
	}
	shard := h.nodes[0].Shard(1)
	testwait.For(t, "both settlements", func() bool { return shard.Status(0).Gathered == 2 })
	if n := shard.Status(0).Urgent; n != 1 {
		t.Errorf("%d settlements are urgent, want only the one that a transaction waits for", n)
	}
	unblock()
	testwait.For(t, "the commit", func() bool { return acks.count() == 1 })
}
