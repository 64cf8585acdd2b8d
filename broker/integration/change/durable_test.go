package change

import (
	"context"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

var transient = mq.QueueDeclare{Name: "q"}

func TestQueueThatBecameDurableOutlivesItsNode(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		owner, s, in := h.Nodes[2], h.Nodes[1].Connect(t), brokertest.NewInbox()
		owner.Connect(t).MustChange(t, transient, mq.QueueBind{Queue: "q", Exchange: "amq.fanout"})
		s.PublishAll(t, "amq.fanout", "", "a", "b")
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		in.WantInOrder(t, "a")

		change := mq.QueueChange{Durable: true, Set: brokertest.Args("x-keep-acknowledged", "1h")}
		if err := h.Nodes[0].ChangeQueue(t, change); err != nil {
			t.Fatal(err)
		}
		if former := h.Nodes[0].View().Queue("/", "q").Former; len(former) != 1 {
			t.Errorf("the former declarations are %v, want only the transient one", former)
		}
		h.EndIncarnation(t, owner, 0)
		s.MustChange(t, transient, durable("x-keep-acknowledged", "1h"))

		s.PublishAll(t, "amq.fanout", "", "c")
		for i := range 2 {
			s.MustSettle(t, mq.Ack, in.All()[i])
			in.ExpectDeliveries(t, i+2)
		}
		in.WantInOrder(t, "a", "b", "c")
	})
}

func TestInterruptedRequestLeavesAnAudit(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		h.Nodes[1].Connect(t).MustDeclare(t, transient)
		lastStep := h.DelayStep(queue.StepActivate)
		ctx, interrupt := context.WithCancel(mq.By(t.Context(), mq.Author{User: "ann"}))
		go func() { _, _ = h.Nodes[0].Operator().ChangeQueue(ctx, "/", mq.QueueChange{Name: "q", Durable: true}) }()

		deliver := <-lastStep
		interrupt()
		deliver()
		settle()

		v := h.Nodes[0].View()
		if audits := v.Audits(); !v.Queue("/", "q").Durable || len(audits) != 1 || audits[0].User != "ann" {
			t.Errorf("the queue is %+v, and the audits are %+v", v.Queue("/", "q"), audits)
		}
	})
}

func TestChangeRepeatsAMoveThatFails(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		h.Nodes[1].Connect(t).MustDeclare(t, transient)
		h.DelayStep(queue.StepActivate)

		if err := h.Nodes[0].ChangeQueue(t, mq.QueueChange{Durable: true}); err != nil {
			t.Error(err)
		}
	})
}

func TestFailedMoveLeavesQueueUnchanged(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, transient)
		s.PublishAll(t, "", "q", "a")

		h.Mu.Lock()
		h.DropFrame = func(_, _ mq.NodeID, frame []byte) bool { return brokertest.IsCall(frame, peer.KindHold) }
		h.Mu.Unlock()
		err := h.Nodes[0].ChangeQueue(t, mq.QueueChange{Durable: true, Set: brokertest.Args(ttl, int32(1))})
		brokertest.WantCode(t, err, mq.InternalError, "cannot make the queue durable")

		if q := h.Nodes[0].View().Queue("/", "q"); q.Durable || q.Args != nil || q.Former != nil {
			t.Errorf("the queue is %+v", q)
		}
		wantQueue(t, s, "a")
	})
}
