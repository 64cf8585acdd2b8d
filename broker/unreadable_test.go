package broker

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// corruptBatches corrupts every batch that ends with this body.
func (h *testCluster) corruptBatches(body string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.alterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
		if frame[0] != peer.FrameBatch || !bytes.HasSuffix(frame, []byte(body)) {
			return frame
		}
		p := fields.Read(frame[1:]) // insert an unknown operation at the start
		for range 5 {
			p.Uint()
		}
		head := len(frame) - len(p.Rest())
		return slices.Concat(frame[:head], []byte{0xEE, 0}, frame[head:])
	}
}

func TestUnreadableBatchDoesNotBlockLaterOnes(t *testing.T) {
	runSimulated(t, func(t *testing.T) { // in real time, the view lease can end during the pause
		h := newCluster(t, 2, 1)
		h.awaitLevels(t)
		h.raiseLevel(t)
		h.awaitLeaders(t)
		s, acks := h.nodes[1].open(t), newConfirms()
		s.mustDeclare(t, durableQueue)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.mustPublish(t, "q", "a", acks, 1)
		testwait.For(t, "the first delivery", func() bool { return len(in.all()) == 1 })
		cancelledCtx, cancel := context.WithCancel(t.Context())
		cancel()
		resume := h.nodes[0].pause()
		defer resume()
		s.mustPublish(t, "q", "b", acks, 2) // in flight before the corrupt batch
		h.corruptBatches("c")
		s.mustPublish(t, "q", "c", acks, 3)
		testwait.For(t, "message c to be sent", func() bool {
			_, err := h.nodes[1].Stat(cancelledCtx, h.nodes[1].View().Queue("/", "q")) // flushes the queued operations
			return err != nil
		})
		s.settle(t, mq.Ack, in.all()...)
		s.mustPublish(t, "q", "d", acks, 4)
		resume()
		testwait.For(t, "outcomes", func() bool { return acks.count() == 4 })
		for tag, want := range map[uint64]mq.Outcome{1: mq.Confirmed, 2: mq.Confirmed, 3: mq.Rejected, 4: mq.Confirmed} {
			if got := acks.outcome(tag); got != want {
				t.Errorf("tag %d has outcome %v, want %v", tag, got, want)
			}
		}
		for i, body := range []string{"a", "b", "d"} {
			testwait.For(t, body, func() bool { return len(in.all()) > i })
			if got := string(in.all()[i].Content.Body()); got != body {
				t.Fatalf("delivery %d is %s, want %v", i, got, body)
			}
			if i > 0 {
				s.settle(t, mq.Ack, in.all()[i])
			}
		}
	})
}
