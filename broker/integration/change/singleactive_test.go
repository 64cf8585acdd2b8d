package change

import (
	"testing"

	"warren/broker/brokertest"
	"warren/mq"
)

const singleActive = "x-single-active-consumer"

func TestSingleActiveConsumerBeginsWhenOthersHaveSettled(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, oldest, other := declare(t, h), brokertest.NewInbox(), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, oldest)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, other)
		s.PublishAll(t, "", "q", "a", "b")
		other.WantInOrder(t, "b")

		h.Nodes[1].SetArgs(t, singleActive, true)
		s.PublishAll(t, "", "q", "c", "d")
		settle()
		brokertest.WantDelivered(t, oldest, "a")

		s.MustSettle(t, mq.Ack, other.All()...)
		oldest.WantInOrder(t, "a", "c", "d")
		brokertest.WantDelivered(t, other, "b")
		if list := h.Nodes[0].Home.Consumers(t.Context(), "/", "q"); !list[0].Active || list[1].Active {
			t.Errorf("the consumers are listed as %+v", list)
		}
	})
}

func TestWaitingConsumerIsServedOnceSingleActiveEnds(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, active, waiting := declare(t, h, singleActive, true), brokertest.NewInbox(), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, active)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, waiting)
		s.PublishAll(t, "", "q", "a", "b")
		active.WantInOrder(t, "a")

		h.Nodes[1].UnsetArgs(t, singleActive)
		waiting.WantInOrder(t, "b")
	})
}

func TestOldProgramMayGetUntilSingleActiveIsFinished(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h, "x-queue-type", "quorum")
		s.PublishAll(t, "", "q", "a")
		h.Nodes[1].SetArgs(t, singleActive, true)
		wantQueue(t, s, "a")

		if _, err := h.Nodes[1].Operator().FinishChange(t.Context(), "/", "q"); err != nil {
			t.Fatal(err)
		}
		_, _, err := s.Get(t.Context(), "q", true)
		brokertest.WantCode(t, err, mq.ResourceLocked, "single active consumer")
	})
}
