package broker

import (
	"testing"
	"time"

	"warren/mq"
)

// The leader takes the first message out of the queue to enforce a length limit. It cannot confirm that the
// limit is still in force, so it puts the message back.
func TestRestoredMessageWaitsForHighWaterMark(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, catchUp := h.clearPolicyWithLag(t, "max-length", int64(5))
		s.publishNumbers(t, "q", 10)
		h.setLeader(1, h.nodes[1])
		advanceTime(3 * time.Second)
		setShouldFail := func(shouldFail func() bool) {
			l := h.groups[1]
			l.mu.Lock()
			defer l.mu.Unlock()
			l.shouldFail = shouldFail
		}
		setShouldFail(func() bool { return true }) // the leader steps down before it has committed the high-water mark
		first, in := h.nodes[0].open(t), newInbox()
		first.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		advanceTime(time.Millisecond)
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		h.setLeader(1, h.nodes[2])
		setShouldFail(nil)
		catchUp()
		if d := s.mustGet(t, "q"); len(in.all()) > 0 && !d.Redelivered {
			t.Errorf("%q is delivered a second time with redelivered=false", d.Content.Body())
		}
	})
}
