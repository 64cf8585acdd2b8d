package delivery

import (
	"bytes"
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPauseStopsOnlyDeliveries(t *testing.T) {
	for _, durable := range []bool{true, false} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewCluster(t, 3, 1)
			h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable})
			s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
			publishConfirmed(t, s, 3)
			s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
			in.ExpectDeliveries(t, 2)
			h.Nodes[2].Connect(t).SetPaused(t, true)
			s.MustSettle(t, mq.Ack, in.All()[0])
			s.MustSettle(t, mq.Requeue, in.All()[1])
			if n := publishConfirmed(t, s, 2); n != 2 {
				t.Errorf("%d of 2 messages were accepted", n)
			}
			if _, found, err := s.Get(t.Context(), "q", true); found || err != nil {
				t.Errorf("get: %v, %v", found, err)
			}
			in.ExpectDeliveries(t, 2)
			if n := s.ReadyCount(t, "q"); n != 4 {
				t.Errorf("%d messages are ready, want 4", n)
			}
			s.SetPaused(t, false)
			in.ExpectDeliveries(t, 4)
		})
	}
}

// Without the metadata index in the group's log, the leader would deliver by its old record.
func TestPauseBindsLeadersWithStaleViews(t *testing.T) {
	for name, leadsFirst := range map[string]bool{"the present leader": true, "a later leader": false} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s, in, stale := h.Nodes[0].Connect(t), brokertest.NewInbox(), h.Nodes[2]
				fillQueue(t, s, 0, nil)
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				if leadsFirst {
					h.SetLeader(1, stale)
				}
				catchUp := h.Lag(mq.MetadataGroup, stale)
				s.SetPaused(t, true)
				if !leadsFirst {
					h.RestoreFromOwnSnapshot(1, stale)
					h.SetLeader(1, stale)
				}
				publishConfirmed(t, s, 1)
				in.ExpectDeliveries(t, 0)
				catchUp()
				in.ExpectDeliveries(t, 0)
				s.SetPaused(t, false)
				in.ExpectDeliveries(t, 1)
			})
		})
	}
}

// A node that restores the metadata from a snapshot does not see the entry that paused the queue.
func TestPauseFromSnapshotApplies(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		n := brokertest.NewCluster(t, 1, 1).Nodes[0]
		s, state := n.Connect(t), meta.New()
		fillQueue(t, s, 1, nil)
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
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
		fillQueue(t, s, 3, nil)
		s.SetPaused(t, true)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		q := h.Nodes[0].View().Queue("/", "q")
		if err := h.Nodes[0].RelocateQueue(t.Context(), q, 3-q.Group); err != nil {
			t.Fatal(err)
		}
		in.ExpectDeliveries(t, 0)
		s.SetPaused(t, false)
		in.ExpectDeliveries(t, 3)
	})
}

// The idle consumer has credit, which must not count as a delivery that is about to happen.
func TestLimitsApplyToPausedQueueWithConsumer(t *testing.T) {
	for _, c := range []struct {
		arguments   mq.Table
		ready, dead int
	}{
		{brokertest.Args("x-message-ttl", int32(0)), 0, 5},
		{brokertest.Args("x-message-ttl", int32(100)), 0, 5},
		{brokertest.Args("x-max-length", int32(2)), 2, 3},
		{brokertest.Args("x-max-length", int32(2), "x-overflow", "reject-publish"), 2, 0},
		{brokertest.Args("x-expires", int32(500)), 5, 0},
	} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewCluster(t, 2, 2)
			s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
			s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
			fillQueue(t, s, 0, append(brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"), c.arguments...))
			s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
			s.SetPaused(t, true)
			publishConfirmed(t, s, 5)
			in.ExpectDeliveries(t, 0)
			if ready, dead := int(s.ReadyCount(t, "q")), int(s.ReadyCount(t, "dead")); ready != c.ready || dead != c.dead {
				t.Errorf("%v: %d ready and %d dead, want %d and %d", c.arguments, ready, dead, c.ready, c.dead)
			}
		})
	}
}

func TestUnusedPausedQueueExpires(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Paused: true, Args: brokertest.Args("x-expires", int32(300))})
		testwait.For(t, "the expiry", func() bool { return h.IsQueueDeleted("q") })
	})
}
