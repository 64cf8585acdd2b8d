package broker

import (
	"testing"

	"warren/broker/dispatch"
	"warren/internal/testwait"
	"warren/mq"
)

func TestResizeLiveConsumer(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, durableQueue)
		for range 20 {
			s.mustPublish(t, "q", "m", nil, 0)
		}
		in := newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 3}, in)
		awaitDeliveries := func(n int) {
			t.Helper()
			testwait.For(t, "deliveries", func() bool { return len(in.all()) == n })
			if st, err := h.nodes[1].Stat(t.Context(), h.nodes[1].View().Queue("/", "q")); err != nil || st.Unacked != uint64(n) && n < 8 {
				t.Fatalf("unexpected number of unacked messages: Stat = %+v, %v", st, err)
			}
		}
		awaitDeliveries(3)
		s.Resize(t.Context(), id, 5, 0)
		awaitDeliveries(5)
		s.Resize(t.Context(), id, 2, 0)
		s.settle(t, mq.Ack, in.all()[:3]...)
		if _, err := h.nodes[1].Stat(t.Context(), h.nodes[1].View().Queue("/", "q")); err != nil { // waits for the acks
			t.Fatal(err)
		}
		if n := len(in.all()); n != 5 {
			t.Fatalf("got %d deliveries although the prefetch of 2 is used up", n)
		}
		s.settle(t, mq.Ack, in.all()[3])
		testwait.For(t, "the sixth delivery", func() bool { return len(in.all()) == 6 })
		h.setLeader(1, h.nodes[2]) // the resume carries the current prefetch
		s.settle(t, mq.Ack, in.all()[4])
		testwait.For(t, "the seventh delivery", func() bool { return len(in.all()) == 7 })
		s.Resize(t.Context(), id, 0, 0)
		testwait.For(t, "all deliveries", func() bool { return len(in.all()) == 20 })
	})
}

func TestResizeWithoutLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, durableQueue)
		in := newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		h.removeLeader(1)
		done := make(chan struct{})
		go func() { s.Resize(t.Context(), id, 4, 0); close(done) }()
		testwait.For(t, "the requested prefetch", func() bool { return h.nodes[1].consumer(t, id).Prefetch == 4 })
		h.setLeader(1, h.nodes[1])
		<-done
		for range 6 {
			s.mustPublish(t, "q", "m", nil, 0)
		}
		testwait.For(t, "deliveries", func() bool { return len(in.all()) == 4 })
	})
}

func TestResizeGrantsNoLinkCredit(t *testing.T) {
	h := newCluster(t, 1, 1)
	s, acks := h.nodes[0].open(t), newConfirms()
	s.mustDeclare(t, durableQueue)
	const n = dispatch.LinkMessages + 100
	for i := range n {
		s.mustPublish(t, "q", "m", acks, uint64(i+1))
	}
	testwait.For(t, "confirms", func() bool { return acks.count() == n })
	in := newInbox()
	id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	testwait.For(t, "deliveries", func() bool { return len(in.all()) == dispatch.LinkMessages })
	for i := range 10 {
		s.Resize(t.Context(), id, uint32(10_000+i), 0)
	}
	h.nodes[0].drainInbox()
	if got := len(in.all()); got != dispatch.LinkMessages {
		t.Errorf("got %d deliveries without returning credit, want %d", got, dispatch.LinkMessages)
	}
	s.Resize(t.Context(), 12345, 1, 0) // an unknown consumer is ignored
}
