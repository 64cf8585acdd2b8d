package broker

import (
	"testing"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// newUnsentCluster returns three nodes at the newest feature level or, if belowLevelUnsent is set, at the
// level before meta.LevelUnsent.
func newUnsentCluster(t *testing.T, belowLevelUnsent bool) *testCluster {
	h := buildCluster(t, 3, 1, 0, func(_ int, o *Options) {
		if belowLevelUnsent {
			o.Level = meta.LevelUnsent - 1
		}
	})
	h.awaitLevels(t)
	h.raiseLevel(t)
	return h
}

func TestUnsentDoesNotCountAsDelivery(t *testing.T) {
	h := newUnsentCluster(t, false)
	s := h.nodes[2].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(2))})
	s.publishTo(t, "", "q", "m", -1)
	for _, step := range []struct {
		redelivered bool
		acquired    int64 // how often a client acquired the message before
		verdict     mq.Verdict
	}{{false, -1, mq.Unsent}, {false, -1, mq.Unsent}, {false, -1, mq.Requeue}, {true, 1, mq.Unsent}, {true, 1, mq.Ack}} {
		d := s.awaitGet(t)
		if d.Redelivered != step.redelivered {
			t.Errorf("redelivered: %v, want %v", d.Redelivered, step.redelivered)
		}
		wantDeliveryCounts(t, d, -1, step.acquired)
		s.settle(t, step.verdict, d)
	}
	h.awaitQEmpty(t)
}

func TestUnsentRequeuedByOlderLeader(t *testing.T) {
	h := newUnsentCluster(t, true)
	s := h.nodes[2].open(t)
	s.mustDeclare(t, durableQueue)
	s.publishTo(t, "", "q", "m", -1)
	s.settle(t, mq.Unsent, s.awaitGet(t))
	s.settle(t, mq.Ack, s.awaitGet(t))
	h.awaitQEmpty(t)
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
			s := h.nodes[1].open(t)
			s.mustDeclare(t, durableQueue)
			in := newInbox()
			id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: c.prefetch, Credit: c.credit}, in)
			for range 9 {
				s.mustPublish(t, "q", "m", nil, 0)
			}
			awaitDeliveries := func(want int) {
				t.Helper()
				testwait.For(t, "deliveries", func() bool { return len(in.all()) >= want })
				if st, err := h.nodes[1].Stat(t.Context(), h.nodes[1].View().Queue("/", "q")); err != nil || st.Unacked != uint64(want) {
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
