package broker

import (
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// The reject crosses the consumer timeout. The message is over the length limit by then, which the
// leader cannot confirm.
func TestARejectCountsForAMessageThatIsWithdrawnForALimit(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, consumer, in := h.nodes[0].open(t), h.nodes[2].open(t), newInbox()
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: toDead("x-consumer-timeout", int32(5000))}, mq.QueueDeclare{Name: "dead", Durable: true})
		h.administer(policyOf("^q$", "max-length", int64(1)))
		h.lead(1, h.nodes[1])
		id := consumer.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishNumbers(t, "q", 1)
		s.publishTo(t, "", "q", "1", -1)
		consumer.cancelling(t, id)()
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
		q := s.node.View().Queue("/", "q").ID
		eventually(t, "the withdrawal", func() bool { return h.nodes[1].Shard(1).Status(q).Withdrawn == 1 })
		consumer.settle(t, mq.Discard, in.all()[0])
		pass(100 * time.Millisecond)
		catchUp()
		pass(5 * time.Second)
		s.wantReady(t, "q", 1)
		s.wantReady(t, "dead", 1)
	})
}
