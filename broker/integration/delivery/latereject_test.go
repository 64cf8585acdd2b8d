package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// The reject is in transit when the consumer timeout requeues the message. The leader then withdraws the
// requeued message to enforce the length limit, but cannot confirm that the limit is still in force.
func TestRejectOverridesWithdrawalForLimit(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, consumer, in := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), brokertest.NewInbox()
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-consumer-timeout", int32(5000))}, mq.QueueDeclare{Name: "dead", Durable: true})
		h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(1)))
		h.SetLeader(1, h.Nodes[1])
		id := consumer.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.PublishNumbers(t, "q", 1)
		s.PublishTo(t, "", "q", "1", -1)
		consumer.CancelAsync(t, id)()
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		q := s.Node.View().Queue("/", "q").ID
		testwait.For(t, "the withdrawal", func() bool { return h.Nodes[1].Shard(1).Status(q).Withdrawn == 1 })
		consumer.MustSettle(t, mq.Discard, in.All()[0])
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		brokertest.AdvanceTime(5 * time.Second)
		s.WantReady(t, "q", 1)
		s.WantReady(t, "dead", 1)
	})
}

// The ack is in transit when the consumer timeout requeues the message, and the consumer's node crashes
// before the ack is committed.
func TestLostLateAckDoesNotBlockRequeue(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, lateClient, in := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(5000), "x-delivery-limit", int32(5))})
		id := lateClient.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.PublishTo(t, "", "q", "m", -1)
		brokertest.WantDelivered(t, in, "m")
		lateClient.CancelAsync(t, id)()
		brokertest.AdvanceTime(7 * time.Second)
		d := s.MustGet(t, "q")
		setShouldFail := func(shouldFail func() bool) {
			l := h.Groups[1]
			l.Mu.Lock()
			defer l.Mu.Unlock()
			l.ShouldFail = shouldFail
		}
		setShouldFail(func() bool { return true })
		lateClient.MustSettle(t, mq.Ack, in.All()[0])
		brokertest.AdvanceTime(100 * time.Millisecond)
		h.Crash(h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		setShouldFail(nil)
		s.MustSettle(t, mq.Requeue, d)
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1)
	})
}
