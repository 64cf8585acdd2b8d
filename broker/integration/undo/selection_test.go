package undo

import (
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

func TestCancelledDelayedMessageReturnsToItsExchange(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 0)
		s.MustChange(t, delayedExchange, mq.QueueBind{Queue: "q", Exchange: "x"})
		s.PublishWithHeaders(t, "x", "", "due", brokertest.Args("x-delay", int32(60_000)))
		if cancelled, err := h.Nodes[0].CancelScheduled(t.Context(), h.Nodes[0].View().InternalQueueOf("/", "x"), 1); err != nil || !cancelled {
			t.Fatal(cancelled, err)
		}

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedMessages, 1), trash.UndoOptions{})
		brokertest.AdvanceTime(61 * time.Second)
		wantQueue(t, s, "q", []string{"due"})
	})
}

func TestDroppedDeadLettersReturnToTheirSource(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 5, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full", "x-dead-letter-strategy", "at-least-once")
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(0)})
		for range want {
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		}
		brokertest.AdvanceTime(5 * time.Second)

		full := []*meta.Queue{h.Nodes[0].View().Queue("/", "full")}
		if _, _, err := h.Nodes[0].DropWaiting(t.Context(), full, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedMessages, 5), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
	})
}
