package broker

import (
	"slices"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// grantInbox is an inbox that also records reports.
type grantInbox struct {
	*inbox
	client  *client
	id      mq.ConsumerID
	number  uint64
	reports []grantReport
}

type grantReport struct {
	mq.GrantReport
	deliveries int // how many preceded it
}

func (in *grantInbox) Report(r mq.GrantReport) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.reports = append(in.reports, grantReport{r, len(in.deliveries)})
}

func (s *client) consumeGranted(t *testing.T, spec mq.ConsumeSpec, limit uint64) *grantInbox {
	t.Helper()
	in := &grantInbox{inbox: newInbox(), client: s, number: 1}
	spec.Grant = &mq.Grant{Number: 1, Limit: limit}
	in.id = s.mustConsume(t, spec, in)
	return in
}

func (in *grantInbox) grant(g mq.Grant) {
	in.number++
	g.Number = in.number
	in.client.Grant(in.id, g)
}

// takeReports waits until the cluster is idle, and returns the new reports.
func (in *grantInbox) takeReports() (reports []grantReport) {
	elapse(3 * time.Second)
	in.mu.Lock()
	defer in.mu.Unlock()
	reports, in.reports = in.reports, nil
	return reports
}

func (in *grantInbox) expectDrained(t *testing.T, deliveries int, available uint64) {
	t.Helper()
	want := []grantReport{{mq.GrantReport{Number: in.number, Available: available, Drained: true}, deliveries}}
	if got := in.takeReports(); !slices.Equal(got, want) {
		t.Fatalf("got the reports %+v, want %+v", got, want)
	}
}

func TestGrantsLimitEveryKindOfQueue(t *testing.T) {
	for name, declare := range map[string]mq.QueueDeclare{
		"durable":   {Durable: true},
		"transient": {},
		"priority":  {Durable: true, Args: args("x-max-priority", int32(3))},
		"keyed":     {Durable: true, Args: args("x-group-header", "key")},
		"quorum":    {Durable: true, Args: args("x-queue-type", "quorum")},
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				declare.Name = "q"
				h.nodes[0].open(t).mustDeclare(t, declare)
				s := h.nodes[2].open(t)
				in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 0)
				in.grant(mq.Grant{Limit: 5, Drain: true})
				in.expectDrained(t, 0, 0)
				s.publishRepeated(t, "q", 5, "m")
				in.expectDeliveries(t, 0)
				in.grant(mq.Grant{Limit: 1})
				in.expectDeliveries(t, 1)
				s.settle(t, mq.Ack, in.all()...)
				in.grant(mq.Grant{Limit: 1, Echo: true})
				if got, want := in.takeReports(), []grantReport{{mq.GrantReport{Number: in.number, Available: 4, Echoed: true}, 1}}; !slices.Equal(got, want) {
					t.Fatalf("got the reports %+v, want %+v", got, want)
				}
				in.grant(mq.Grant{Limit: 2, Drain: true})
				in.expectDrained(t, 2, 3)
				for _, d := range in.all()[1:] {
					s.settle(t, mq.Ack, d)
				}
				in.grant(mq.Grant{Limit: 100, Drain: true})
				in.expectDrained(t, 5, 0)
			})
		})
	}
}

func TestDrainWaitsForRequeuedMessage(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.fillQueue(t, 1, args("x-queue-type", "quorum"))
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 1)
		in.expectDeliveries(t, 1)
		h.setCommitDelay(1, 100*time.Millisecond)
		s.settle(t, mq.Fail, in.all()...)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 2, 0)
	})
}

func TestDrainDoesNotWaitForPauseOrRate(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.fillQueue(t, 5, args("x-max-delivery-rate", int32(1)))
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 0)
		elapse(2 * time.Second)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 1, 4)
		s.setPaused(t, true)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 1, 4)
	})
}

func TestGrantSurvivesLossOfFrames(t *testing.T) {
	for name, lost := range map[string]byte{"deliveries": peer.FrameDeliver, "grant": peer.FrameGrant, "report": peer.FrameGrantReport} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[2].open(t)
				s.fillQueue(t, 10, nil)
				in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 2)
				in.expectDeliveries(t, 2)
				h.loseFrames(lost, peer.FrameGrantReport) // a lane loses all frames after the first
				in.grant(mq.Grant{Limit: 5, Drain: true})
				elapse(time.Second)
				h.loseFrames()
				h.setLeader(1, h.nodes[1])
				in.expectDrained(t, 5, 5)
				h.setLeader(1, h.nodes[0])
				in.grant(mq.Grant{Limit: 6})
				in.expectDeliveries(t, 6)
			})
		})
	}
}

// loseFrames makes the nodes ignore all frames of some kinds.
func (h *testCluster) loseFrames(kinds ...byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.alterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
		if slices.Contains(kinds, frame[0]) {
			return []byte{peer.FrameCredit, 0}
		}
		return frame
	}
}

func TestDrainedGrantStaysUsedUpAfterLeaderChange(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.fillQueue(t, 1, nil)
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 0)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 1, 0)
		h.setLeader(1, h.nodes[1])
		s.publishRepeated(t, "q", 1, "m")
		in.expectDeliveries(t, 1)
	})
}

func TestGrantFollowsRelocatedQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 2)
		h.nodes[0].open(t).mustDeclare(t, durableQueue)
		s := h.nodes[2].open(t)
		s.publishRepeated(t, "q", 10, "m")
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 2)
		in.expectDeliveries(t, 2)
		to := 3 - h.groupOf("q")
		if err := h.relocateQueue(t, h.nodes[2], "q", to); err != nil {
			t.Fatal(err)
		}
		in.expectDeliveries(t, 2)
		in.grant(mq.Grant{Limit: 4, Drain: true})
		in.expectDrained(t, 4, 6)
	})
}

func TestDrainFollowsFetchedBody(t *testing.T) {
	for name, changesLeader := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[2].open(t)
				s.mustDeclare(t, durableQueue)
				s.publishRepeated(t, "q", 3, lentBody("large"))
				in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 0)
				unblock := h.nodes[2].holdFetches(t, h.nodes[0])
				in.grant(mq.Grant{Limit: 2, Drain: true})
				elapse(100 * time.Millisecond)
				if changesLeader {
					h.setLeader(1, h.nodes[1])
					elapse(100 * time.Millisecond)
				}
				unblock()
				got := slices.DeleteFunc(in.takeReports(), func(r grantReport) bool { return !r.Drained })
				if len(got) != 1 || got[0].deliveries != 2 {
					t.Fatalf("got the reports %+v, want one after 2 deliveries", got)
				}
			})
		})
	}
}

func TestRecalledPendingDeliveryUsesNoGrant(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-queue-type", "quorum")})
		s.publishRepeated(t, "q", 1, lentBody("large"))
		unblock := h.nodes[2].holdFetches(t, h.nodes[0])
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q", Args: args("x-consumer-timeout", int32(1000))}, 1)
		elapse(1500 * time.Millisecond)
		unblock()
		in.expectDeliveries(t, 1)
	})
}

func TestConsumersLearnWhichIsActive(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		expectActive := func(in *grantInbox, active bool) {
			t.Helper()
			got := in.takeReports()
			if len(got) != 1 || !got[0].SingleActive || got[0].Active != active || got[0].deliveries != 0 {
				t.Fatalf("got the reports %+v, want one with Active=%v before any delivery", got, active)
			}
		}
		s := h.nodes[2].open(t)
		s.fillQueue(t, 1, args("x-queue-type", "quorum", "x-single-active-consumer", true))
		first := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 0)
		expectActive(first, true)
		second := h.nodes[1].open(t).consumeGranted(t, mq.ConsumeSpec{Queue: "q"}, 1)
		expectActive(second, false)
		preferred := s.consumeGranted(t, mq.ConsumeSpec{Queue: "q", Priority: 1}, 0)
		expectActive(preferred, true)
		expectActive(first, false)
		s.Close()
		second.expectDeliveries(t, 1)
		expectActive(second, true)
	})
}

func TestGrantsLimitStreamConsumer(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		s := h.nodes[1].open(t)
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "s", Args: mq.Table{offsetFirst}}, 0)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 0, 0)
		h.appendMessages(0, 5, 1)
		in.grant(mq.Grant{Limit: 2, Drain: true})
		in.expectDrained(t, 2, 3)
		s.settle(t, mq.Unsent, in.all()[1])
		in.grant(mq.Grant{Limit: 100, Drain: true})
		in.expectDrained(t, 6, 0)
		wantDeliveredOffsets(t, in.inbox, 0, 1, 1, 2, 3, 4)

		filtered := s.consumeGranted(t, mq.ConsumeSpec{Queue: "s", Args: mq.Table{offsetFirst, {Key: "x-stream-filter", Value: "absent"}}}, 0)
		filtered.grant(mq.Grant{Limit: 5, Drain: true})
		filtered.expectDrained(t, 0, 0)
	})
}

func TestGrantIsRefusedBelowItsLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s := newCluster(t, 1, 1).nodes[0].open(t)
		s.mustDeclare(t, durableQueue)
		if _, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q", Grant: &mq.Grant{}}, newInbox()); err == nil {
			t.Error("an older leader would ignore the grant")
		}
	})
}
