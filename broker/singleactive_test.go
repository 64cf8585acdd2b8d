package broker

import (
	"strconv"
	"testing"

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
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				s := h.nodes[1].open(t)
				s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
				first, second := newInbox(), newInbox()
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, first)
				for i := range 6 {
					s.publishTo(t, "", "q", strconv.Itoa(i), -1)
				}
				testwait.For(t, "two deliveries", func() bool { return len(first.all()) == 2 })
				h.nodes[2].open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2, Priority: 1}, second)
				if c.leaderChanges {
					h.setLeader(1, h.nodes[2])
				}
				held := first.all()
				s.settle(t, mq.Ack, held[0]) // frees a credit that must not be used
				h.awaitUnacked(t, "q", 1)
				if n, m := len(first.all()), len(second.all()); n != 2 || m != 0 {
					t.Fatalf("the consumers have %d and %d deliveries, want 2 and 0", n, m)
				}
				s.settle(t, c.verdict, held[1])
				testwait.For(t, "deliveries to the second consumer", func() bool { return len(second.all()) == 2 })
				if got := joinBodies(second.all()); got != c.want {
					t.Errorf("the second consumer got %s, want %s", got, c.want)
				}
				if n := len(first.all()); n != 2 {
					t.Errorf("the first consumer had %d deliveries, want 2", n)
				}
			})
		})
	}
}

// awaitUnacked waits until a queue has the given number of unsettled messages, and all resulting frames are
// handled.
func (h *testCluster) awaitUnacked(t *testing.T, queue string, unacked uint64) {
	t.Helper()
	id := h.nodes[0].View().Queue("/", queue).ID
	testwait.For(t, "settlements", func() bool {
		for _, n := range h.nodes {
			if _, leads := n.Shard(1).Leading(); leads && n.Shard(1).Stat(id).Unacked == unacked {
				return true
			}
		}
		return false
	})
	for _, n := range h.nodes {
		n.drainInbox()
	}
}

func TestSuccessorOrderSurvivesLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
		var ids []mq.ConsumerID
		var ins []*inbox
		for range 12 {
			ins = append(ins, newInbox())
			ids = append(ids, s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, ins[len(ins)-1]))
		}
		for i := range 4 {
			h.setLeader(1, h.nodes[(i+1)%3])
			s.publishTo(t, "", "q", "m", -1)
			testwait.For(t, "a delivery to consumer "+strconv.Itoa(i), func() bool { return len(ins[i].all()) == 1 })
			s.settle(t, mq.Ack, ins[i].all()[0])
			if err := s.Cancel(t.Context(), ids[i]); err != nil {
				t.Fatal(err)
			}
		}
	})
}
