package delivery

import (
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestUnsentDoesNotCountAsDelivery(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[2].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(2))})
	s.PublishTo(t, "", "q", "m", -1)
	for _, step := range []struct {
		redelivered bool
		acquired    int64 // how often a client acquired the message before
		verdict     mq.Verdict
	}{{false, -1, mq.Unsent}, {false, -1, mq.Unsent}, {false, -1, mq.Requeue}, {true, 1, mq.Unsent}, {true, 1, mq.Ack}} {
		d := s.AwaitGet(t)
		if d.Redelivered != step.redelivered {
			t.Errorf("redelivered: %v, want %v", d.Redelivered, step.redelivered)
		}
		brokertest.WantDeliveryCounts(t, d, -1, step.acquired)
		s.MustSettle(t, step.verdict, d)
	}
	h.AwaitQEmpty(t)
}

func TestChannelCreditLimitsDeliveries(t *testing.T) {
	for _, c := range []struct {
		name             string
		prefetch, credit uint32
		want             int
	}{
		{"unlimited", 0, 0, 9},
		{"credit below the prefetch", 4, 3, 3},
		{"credit above the prefetch", 4, 5, 4},
		{"without a prefetch", 0, 3, 3},
		{"none", 4, mq.NoCredit, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := brokertest.NewCluster(t, 3, 1)
			s := h.Nodes[1].Connect(t)
			s.MustDeclare(t, brokertest.DurableQueue)
			in := brokertest.NewInbox()
			id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: c.prefetch, Credit: c.credit}, in)
			for range 9 {
				s.MustPublish(t, "q", "m", nil, 0)
			}
			awaitDeliveries := func(want int) {
				t.Helper()
				testwait.For(t, "deliveries", func() bool { return len(in.All()) >= want })
				if st, err := h.Nodes[1].Stat(t.Context(), h.Nodes[1].View().Queue("/", "q")); err != nil || st.Unacked != uint64(want) {
					t.Errorf("got %+v, %v; want %d delivered", st, err, want)
				}
			}
			awaitDeliveries(c.want)
			s.Resize(t.Context(), id, c.prefetch, 0)
			if c.prefetch == 0 {
				awaitDeliveries(9)
			} else {
				awaitDeliveries(int(c.prefetch))
			}
		})
	}
}
