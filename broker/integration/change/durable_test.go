package change

import (
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/queue"
	"warren/mq"
)

var transient = mq.QueueDeclare{Name: "q"}

func TestQueueThatBecameDurableOutlivesItsNode(t *testing.T) {
	brokertest.AtNewestLevel(t, 1, func(t *testing.T, h *brokertest.Cluster) {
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

func TestFailedMoveLeavesQueueUnchanged(t *testing.T) {
	brokertest.AtNewestLevel(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, transient)
		s.PublishAll(t, "", "q", "a")

		h.DelayStep(queue.StepActivate)
		if err := h.Nodes[0].ChangeQueue(t, mq.QueueChange{Durable: true, Set: brokertest.Args(ttl, int32(1))}); err == nil {
			t.Fatal("the change has succeeded without the last step of its move")
		}

		if q := h.Nodes[0].View().Queue("/", "q"); q.Durable || q.Args != nil || q.Former != nil {
			t.Errorf("the queue is %+v", q)
		}
		wantQueue(t, s, "a")
	})
}
