package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// The leader takes the first message out of the queue to enforce a length limit. It cannot confirm that the
// limit is still in force, so it puts the message back.
func TestRestoredMessageWaitsForHighWaterMark(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, catchUp := h.ClearPolicyWithLag(t, "max-length", int64(5))
		s.PublishNumbers(t, "q", 10)
		h.SetLeader(1, h.Nodes[1])
		brokertest.AdvanceTime(3 * time.Second)
		setShouldFail := func(shouldFail func() bool) {
			l := h.Groups[1]
			l.Mu.Lock()
			defer l.Mu.Unlock()
			l.ShouldFail = shouldFail
		}
		setShouldFail(func() bool { return true }) // the leader steps down before it has committed the high-water mark
		first, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		first.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		brokertest.AdvanceTime(time.Millisecond)
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		h.SetLeader(1, h.Nodes[2])
		setShouldFail(nil)
		catchUp()
		if d := s.MustGet(t, "q"); len(in.All()) > 0 && !d.Redelivered {
			t.Errorf("%q is delivered a second time with redelivered=false", d.Content.Body())
		}
	})
}
