package delivery

import (
	"testing"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// newUnsentCluster returns three nodes at the newest feature level or, if belowLevelUnsent is set, at the
// level before meta.LevelUnsent.
func newUnsentCluster(t *testing.T, belowLevelUnsent bool) *brokertest.Cluster {
	h := brokertest.BuildCluster(t, 3, 1, 0, func(_ int, o *broker.Options) {
		if belowLevelUnsent {
			o.Level = meta.LevelUnsent - 1
		}
	})
	h.AwaitLevels(t)
	h.RaiseLevel(t)
	return h
}

func TestUnsentDoesNotCountAsDelivery(t *testing.T) {
	h := newUnsentCluster(t, false)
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

func TestUnsentRequeuedByOlderLeader(t *testing.T) {
	h := newUnsentCluster(t, true)
	s := h.Nodes[2].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.PublishTo(t, "", "q", "m", -1)
	s.MustSettle(t, mq.Unsent, s.AwaitGet(t))
	s.MustSettle(t, mq.Ack, s.AwaitGet(t))
	h.AwaitQEmpty(t)
}

func TestChannelCreditLimitsDeliveries(t *testing.T) {
	for _, c := range []struct {
		name             string
		olderLeader      bool
		prefetch, credit uint32
		want             int
	}{
		{"unlimited", false, 0, 0, 9},
		{"credit below the prefetch", false, 4, 3, 3},
		{"credit above the prefetch", false, 4, 5, 4},
		{"without a prefetch", false, 0, 3, 3},
		{"none", false, 4, mq.NoCredit, 0},
		{"no credit, with an older leader", true, 0, mq.NoCredit, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newUnsentCluster(t, c.olderLeader)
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
