package broker

import (
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// The reject is in transit when the consumer timeout requeues the message. The leader then withdraws the
// requeued message to enforce the length limit, but cannot confirm that the limit is still in force.
func TestRejectOverridesWithdrawalForLimit(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, consumer, in := h.nodes[0].open(t), h.nodes[2].open(t), newInbox()
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs("x-consumer-timeout", int32(5000))}, mq.QueueDeclare{Name: "dead", Durable: true})
		h.administer(policyOf("^q$", "max-length", int64(1)))
		h.setLeader(1, h.nodes[1])
		id := consumer.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishNumbers(t, "q", 1)
		s.publishTo(t, "", "q", "1", -1)
		consumer.cancelAsync(t, id)()
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
		q := s.node.View().Queue("/", "q").ID
		testwait.For(t, "the withdrawal", func() bool { return h.nodes[1].Shard(1).Status(q).Withdrawn == 1 })
		consumer.settle(t, mq.Discard, in.all()[0])
		advanceTime(100 * time.Millisecond)
		catchUp()
		advanceTime(5 * time.Second)
		s.wantReady(t, "q", 1)
		s.wantReady(t, "dead", 1)
	})
}

// The ack is in transit when the consumer timeout requeues the message, and the consumer's node crashes
// before the ack is committed.
func TestLostLateAckDoesNotBlockRequeue(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, lateClient, in := h.nodes[0].open(t), h.nodes[2].open(t), newInbox()
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-consumer-timeout", int32(5000), "x-delivery-limit", int32(5))})
		id := lateClient.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.publishTo(t, "", "q", "m", -1)
		wantDelivered(t, in, "m")
		lateClient.cancelAsync(t, id)()
		advanceTime(7 * time.Second)
		d := s.mustGet(t, "q")
		setShouldFail := func(shouldFail func() bool) {
			l := h.groups[1]
			l.mu.Lock()
			defer l.mu.Unlock()
			l.shouldFail = shouldFail
		}
		setShouldFail(func() bool { return true })
		lateClient.settle(t, mq.Ack, in.all()[0])
		advanceTime(100 * time.Millisecond)
		h.crash(h.nodes[2])
		advanceTime(time.Second)
		setShouldFail(nil)
		s.settle(t, mq.Requeue, d)
		advanceTime(time.Second)
		s.wantReady(t, "q", 1)
	})
}
