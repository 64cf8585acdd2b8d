package delivery

import (
	"testing"

	"warren/broker/brokertest"
	"warren/broker/dispatch"
	"warren/internal/testwait"
	"warren/mq"
)

func TestResizeLiveConsumer(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		for range 20 {
			s.MustPublish(t, "q", "m", nil, 0)
		}
		in := brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 3}, in)
		awaitDeliveries := func(n int) {
			t.Helper()
			testwait.For(t, "deliveries", func() bool { return len(in.All()) == n })
			if st, err := h.Nodes[1].Stat(t.Context(), h.Nodes[1].View().Queue("/", "q")); err != nil || st.Unacked != uint64(n) && n < 8 {
				t.Fatalf("unexpected number of unacked messages: Stat = %+v, %v", st, err)
			}
		}
		awaitDeliveries(3)
		s.Resize(t.Context(), id, 5, 0)
		awaitDeliveries(5)
		s.Resize(t.Context(), id, 2, 0)
		s.MustSettle(t, mq.Ack, in.All()[:3]...)
		if _, err := h.Nodes[1].Stat(t.Context(), h.Nodes[1].View().Queue("/", "q")); err != nil { // waits for the acks
			t.Fatal(err)
		}
		if n := len(in.All()); n != 5 {
			t.Fatalf("got %d deliveries although the prefetch of 2 is used up", n)
		}
		s.MustSettle(t, mq.Ack, in.All()[3])
		testwait.For(t, "the sixth delivery", func() bool { return len(in.All()) == 6 })
		h.SetLeader(1, h.Nodes[2]) // the resume carries the current prefetch
		s.MustSettle(t, mq.Ack, in.All()[4])
		testwait.For(t, "the seventh delivery", func() bool { return len(in.All()) == 7 })
		s.Resize(t.Context(), id, 0, 0)
		testwait.For(t, "all deliveries", func() bool { return len(in.All()) == 20 })
	})
}

func TestResizeWithoutLeader(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		in := brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		h.RemoveLeader(1)
		done := make(chan struct{})
		go func() { s.Resize(t.Context(), id, 4, 0); close(done) }()
		testwait.For(t, "the requested prefetch", func() bool { return h.Nodes[1].Consumer(t, id).Prefetch == 4 })
		h.SetLeader(1, h.Nodes[1])
		<-done
		for range 6 {
			s.MustPublish(t, "q", "m", nil, 0)
		}
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 4 })
	})
}

func TestResizeGrantsNoLinkCredit(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s, acks := h.Nodes[0].Connect(t), brokertest.NewConfirms()
	s.MustDeclare(t, brokertest.DurableQueue)
	const n = dispatch.LinkMessages + 100
	for i := range n {
		s.MustPublish(t, "q", "m", acks, uint64(i+1))
	}
	testwait.For(t, "confirms", func() bool { return acks.Count() == n })
	in := brokertest.NewInbox()
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	testwait.For(t, "deliveries", func() bool { return len(in.All()) == dispatch.LinkMessages })
	for i := range 10 {
		s.Resize(t.Context(), id, uint32(10_000+i), 0)
	}
	h.Nodes[0].DrainInbox()
	if got := len(in.All()); got != dispatch.LinkMessages {
		t.Errorf("got %d deliveries without returning credit, want %d", got, dispatch.LinkMessages)
	}
	s.Resize(t.Context(), 12345, 1, 0) // an unknown consumer is ignored
}
