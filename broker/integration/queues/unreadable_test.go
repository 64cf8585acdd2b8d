package queues

import (
	"context"
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestUnreadableBatchDoesNotBlockLaterOnes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) { // in real time, the view lease can end during the pause
		h := brokertest.NewCluster(t, 2, 1)
		h.AwaitLeaders(t)
		s, acks := h.Nodes[1].Connect(t), brokertest.NewConfirms()
		s.MustDeclare(t, brokertest.DurableQueue)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.MustPublish(t, "q", "a", acks, 1)
		testwait.For(t, "the first delivery", func() bool { return len(in.All()) == 1 })
		cancelledCtx, cancel := context.WithCancel(t.Context())
		cancel()
		resume := h.Nodes[0].Pause()
		defer resume()
		s.MustPublish(t, "q", "b", acks, 2) // in flight before the corrupt batch
		h.CorruptBatches("c")
		s.MustPublish(t, "q", "c", acks, 3)
		testwait.For(t, "message c to be sent", func() bool {
			_, err := h.Nodes[1].Stat(cancelledCtx, h.Nodes[1].View().Queue("/", "q")) // flushes the queued operations
			return err != nil
		})
		s.MustSettle(t, mq.Ack, in.All()...)
		s.MustPublish(t, "q", "d", acks, 4)
		resume()
		testwait.For(t, "outcomes", func() bool { return acks.Count() == 4 })
		for tag, want := range map[uint64]mq.Outcome{1: mq.Confirmed, 2: mq.Confirmed, 3: mq.Rejected, 4: mq.Confirmed} {
			if got := acks.Outcome(tag); got != want {
				t.Errorf("tag %d has outcome %v, want %v", tag, got, want)
			}
		}
		for i, body := range []string{"a", "b", "d"} {
			testwait.For(t, body, func() bool { return len(in.All()) > i })
			if got := string(in.All()[i].Content.Body()); got != body {
				t.Fatalf("delivery %d is %s, want %v", i, got, body)
			}
			if i > 0 {
				s.MustSettle(t, mq.Ack, in.All()[i])
			}
		}
	})
}
