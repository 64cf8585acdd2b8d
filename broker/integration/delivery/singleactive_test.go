package delivery

import (
	"strconv"
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

// The next active consumer gets no deliveries while the previous one has unsettled messages, even after a
// higher-priority consumer attaches, the leader changes, or both.
func TestSingleActiveSwitchWaitsForUnacked(t *testing.T) {
	for _, c := range []struct {
		name          string
		verdict       mq.Verdict
		leaderChanges bool
		want          string // the bodies that the second consumer receives
	}{
		{"acked", mq.Ack, false, "23"},
		{"requeued", mq.Requeue, false, "12"},
		{"rejected", mq.Discard, false, "23"},
		{"acked after a leader change", mq.Ack, true, "23"},
		{"requeued after a leader change", mq.Requeue, true, "12"},
	} {
		t.Run(c.name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s := h.Nodes[1].Connect(t)
				s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
				first, second := brokertest.NewInbox(), brokertest.NewInbox()
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, first)
				for i := range 6 {
					s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
				}
				testwait.For(t, "two deliveries", func() bool { return len(first.All()) == 2 })
				h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2, Priority: 1}, second)
				if c.leaderChanges {
					h.SetLeader(1, h.Nodes[2])
				}
				held := first.All()
				s.MustSettle(t, mq.Ack, held[0]) // frees a credit that must not be used
				awaitUnacked(t, h, "q", 1)
				if n, m := len(first.All()), len(second.All()); n != 2 || m != 0 {
					t.Fatalf("the consumers have %d and %d deliveries, want 2 and 0", n, m)
				}
				s.MustSettle(t, c.verdict, held[1])
				testwait.For(t, "deliveries to the second consumer", func() bool { return len(second.All()) == 2 })
				if got := brokertest.JoinBodies(second.All()); got != c.want {
					t.Errorf("the second consumer got %s, want %s", got, c.want)
				}
				if n := len(first.All()); n != 2 {
					t.Errorf("the first consumer had %d deliveries, want 2", n)
				}
			})
		})
	}
}

// awaitUnacked waits until a queue has the given number of unsettled messages, and all resulting frames are
// handled.
func awaitUnacked(t *testing.T, h *brokertest.Cluster, queue string, unacked uint64) {
	t.Helper()
	id := h.Nodes[0].View().Queue("/", queue).ID
	testwait.For(t, "settlements", func() bool {
		for _, n := range h.Nodes {
			if _, leads := n.Shard(1).Leading(); leads && n.Shard(1).Stat(id).Unacked == unacked {
				return true
			}
		}
		return false
	})
	for _, n := range h.Nodes {
		n.DrainInbox()
	}
}

func TestSuccessorOrderSurvivesLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
		var ids []mq.ConsumerID
		var ins []*brokertest.Inbox
		for range 12 {
			ins = append(ins, brokertest.NewInbox())
			ids = append(ids, s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, ins[len(ins)-1]))
		}
		for i := range 4 {
			h.SetLeader(1, h.Nodes[(i+1)%3])
			s.PublishTo(t, "", "q", "m", -1)
			testwait.For(t, "a delivery to consumer "+strconv.Itoa(i), func() bool { return len(ins[i].All()) == 1 })
			s.MustSettle(t, mq.Ack, ins[i].All()[0])
			if err := s.Cancel(t.Context(), ids[i]); err != nil {
				t.Fatal(err)
			}
		}
	})
}
