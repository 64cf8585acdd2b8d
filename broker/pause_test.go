package broker

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func (s *client) setPaused(t *testing.T, paused bool) {
	t.Helper()
	s.mustDo(t, mq.QueuePause{Name: "q", Paused: paused})
}

// expectDeliveries checks the total number of deliveries after every pending one has had time to arrive.
func (i *inbox) expectDeliveries(t *testing.T, want int) {
	t.Helper()
	elapse(2 * time.Second)
	if n := len(i.all()); n != want {
		t.Fatalf("%d deliveries, want %d", n, want)
	}
}

func TestPauseStopsOnlyDeliveries(t *testing.T) {
	for _, durable := range []bool{true, false} {
		runSimulated(t, func(t *testing.T) {
			h := newCluster(t, 3, 1)
			h.raiseLevel(t)
			h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable})
			s, in := h.nodes[1].open(t), newInbox()
			s.publishConfirmed(t, 3)
			s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
			in.expectDeliveries(t, 2)
			h.nodes[2].open(t).setPaused(t, true)
			s.settle(t, mq.Ack, in.all()[0])
			s.settle(t, mq.Requeue, in.all()[1])
			if n := s.publishConfirmed(t, 2); n != 2 {
				t.Errorf("%d of 2 messages were accepted", n)
			}
			if _, found, err := s.Get(t.Context(), "q", true); found || err != nil {
				t.Errorf("get: %v, %v", found, err)
			}
			in.expectDeliveries(t, 2)
			if n := s.readyCount(t, "q"); n != 4 {
				t.Errorf("%d messages are ready, want 4", n)
			}
			s.setPaused(t, false)
			in.expectDeliveries(t, 4)
		})
	}
}

// Without the metadata index in the group's log, the leader would deliver by its old record.
func TestPauseBindsLeadersWithStaleViews(t *testing.T) {
	for name, leadsFirst := range map[string]bool{"the present leader": true, "a later leader": false} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				h.raiseLevel(t)
				s, in, stale := h.nodes[0].open(t), newInbox(), h.nodes[2]
				s.fillQueue(t, 0, nil)
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				if leadsFirst {
					h.setLeader(1, stale)
				}
				catchUp := h.lag(mq.MetadataGroup, stale)
				s.setPaused(t, true)
				if !leadsFirst {
					h.restoreFromOwnSnapshot(1, stale)
					h.setLeader(1, stale)
				}
				s.publishConfirmed(t, 1)
				in.expectDeliveries(t, 0)
				catchUp()
				in.expectDeliveries(t, 0)
				s.setPaused(t, false)
				in.expectDeliveries(t, 1)
			})
		})
	}
}

// A node that restores the metadata from a snapshot does not see the entry that paused the queue.
func TestPauseFromSnapshotApplies(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := newCluster(t, 1, 1).nodes[0]
		s, state := n.open(t), meta.New()
		s.fillQueue(t, 1, nil)
		if err := state.Restore(n.View().AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := state.Apply(state.View().Index()+1, 1, meta.AppendEntry(nil, 1, 0, meta.QueuePause{VHost: "/", Name: "q", Paused: true})); err != nil {
			t.Fatal(err)
		}
		if err := n.Metadata().Restore(bytes.NewReader(state.AppendTo(nil))); err != nil {
			t.Fatal(err)
		}
		if _, found, err := s.Get(t.Context(), "q", true); found || err != nil {
			t.Errorf("get: %v, %v", found, err)
		}
	})
}

func TestPauseSurvivesMoveToAnotherGroup(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		h.raiseLevel(t)
		s, in := h.nodes[1].open(t), newInbox()
		s.fillQueue(t, 3, nil)
		s.setPaused(t, true)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		q := h.nodes[0].View().Queue("/", "q")
		if err := h.nodes[0].RelocateQueue(t.Context(), q, 3-q.Group); err != nil {
			t.Fatal(err)
		}
		in.expectDeliveries(t, 0)
		s.setPaused(t, false)
		in.expectDeliveries(t, 3)
	})
}

func TestPauseSurvivesEvacuation(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e, in := newEvacuationTest(t), newInbox()
		e.propose(meta.SetLevel(meta.LevelPause))
		e.client.setPaused(t, true)
		e.client.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		e.stopOwner()
		e.kill(e.owner)
		in.expectDeliveries(t, 0)
		e.client.setPaused(t, false)
		in.expectDeliveries(t, 1)
	})
}

// The idle consumer has credit, which must not count as a delivery that is about to happen.
func TestLimitsApplyToPausedQueueWithConsumer(t *testing.T) {
	for _, c := range []struct {
		arguments   mq.Table
		ready, dead int
	}{
		{args("x-message-ttl", int32(0)), 0, 5},
		{args("x-message-ttl", int32(100)), 0, 5},
		{args("x-max-length", int32(2)), 2, 3},
		{args("x-max-length", int32(2), "x-overflow", "reject-publish"), 2, 0},
		{args("x-expires", int32(500)), 5, 0},
	} {
		runSimulated(t, func(t *testing.T) {
			h := newCluster(t, 2, 2)
			h.raiseLevel(t)
			s, in := h.nodes[1].open(t), newInbox()
			s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
			s.fillQueue(t, 0, append(args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"), c.arguments...))
			s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
			s.setPaused(t, true)
			s.publishConfirmed(t, 5)
			in.expectDeliveries(t, 0)
			if ready, dead := int(s.readyCount(t, "q")), int(s.readyCount(t, "dead")); ready != c.ready || dead != c.dead {
				t.Errorf("%v: %d ready and %d dead, want %d and %d", c.arguments, ready, dead, c.ready, c.dead)
			}
		})
	}
}

func TestUnusedPausedQueueExpires(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.raiseLevel(t)
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Paused: true, Args: args("x-expires", int32(300))})
		testwait.For(t, "the expiry", func() bool { return h.isQueueDeleted("q") })
	})
}

func TestPauseIsRefusedBelowItsLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s := newCluster(t, 1, 1).nodes[0].open(t)
		s.fillQueue(t, 0, nil)
		for _, op := range []mq.Op{mq.QueuePause{Name: "q", Paused: true}, mq.QueuePause{Name: "q"}, mq.QueueDeclare{Name: "r", Durable: true, Paused: true}} {
			if _, err := s.Change(t.Context(), op); err == nil || !strings.Contains(err.Error(), "pausing a queue needs feature level 18") {
				t.Errorf("%+v: %v", op, err)
			}
		}
	})
}
