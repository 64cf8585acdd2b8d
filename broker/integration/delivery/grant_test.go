package delivery

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/mq"
)

// grantInbox is an inbox that also records reports.
type grantInbox struct {
	*brokertest.Inbox
	client  *brokertest.Client
	id      mq.ConsumerID
	number  uint64
	reports []grantReport
}

type grantReport struct {
	mq.GrantReport
	deliveries int // how many preceded it
}

func (in *grantInbox) Report(r mq.GrantReport) {
	in.Mu.Lock()
	defer in.Mu.Unlock()
	in.reports = append(in.reports, grantReport{r, len(in.Deliveries)})
}

func consumeGranted(t *testing.T, s *brokertest.Client, spec mq.ConsumeSpec, limit uint64) *grantInbox {
	t.Helper()
	in := &grantInbox{Inbox: brokertest.NewInbox(), client: s, number: 1}
	spec.Grant = &mq.Grant{Number: 1, Limit: limit}
	in.id = s.MustConsume(t, spec, in)
	return in
}

func (in *grantInbox) grant(g mq.Grant) {
	in.number++
	g.Number = in.number
	in.client.Grant(in.id, g)
}

// takeReports waits until the cluster is idle, and returns the new reports.
func (in *grantInbox) takeReports() (reports []grantReport) {
	brokertest.AdvanceTime(3 * time.Second)
	in.Mu.Lock()
	defer in.Mu.Unlock()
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
		"priority":  {Durable: true, Args: brokertest.Args("x-max-priority", int32(3))},
		"keyed":     {Durable: true, Args: brokertest.Args("x-group-header", "key")},
		"quorum":    {Durable: true, Args: brokertest.Args("x-queue-type", "quorum")},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				declare.Name = "q"
				h.Nodes[0].Connect(t).MustDeclare(t, declare)
				s := h.Nodes[2].Connect(t)
				in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 0)
				in.grant(mq.Grant{Limit: 5, Drain: true})
				in.expectDrained(t, 0, 0)
				publishRepeated(t, s, "q", 5, "m")
				in.ExpectDeliveries(t, 0)
				in.grant(mq.Grant{Limit: 1})
				in.ExpectDeliveries(t, 1)
				s.MustSettle(t, mq.Ack, in.All()...)
				in.grant(mq.Grant{Limit: 1, Echo: true})
				if got, want := in.takeReports(), []grantReport{{mq.GrantReport{Number: in.number, Available: 4, Echoed: true}, 1}}; !slices.Equal(got, want) {
					t.Fatalf("got the reports %+v, want %+v", got, want)
				}
				in.grant(mq.Grant{Limit: 2, Drain: true})
				in.expectDrained(t, 2, 3)
				for _, d := range in.All()[1:] {
					s.MustSettle(t, mq.Ack, d)
				}
				in.grant(mq.Grant{Limit: 100, Drain: true})
				in.expectDrained(t, 5, 0)
			})
		})
	}
}

func TestDrainWaitsForRequeuedMessage(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 1, brokertest.Args("x-queue-type", "quorum"))
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 1)
		in.ExpectDeliveries(t, 1)
		h.SetCommitDelay(1, 100*time.Millisecond)
		s.MustSettle(t, mq.Fail, in.All()...)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 2, 0)
	})
}

func TestDrainDoesNotWaitForPauseOrRate(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 5, brokertest.Args("x-max-delivery-rate", int32(1)))
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 0)
		brokertest.AdvanceTime(2 * time.Second)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 1, 4)
		s.SetPaused(t, true)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 1, 4)
	})
}

func TestGrantSurvivesLossOfFrames(t *testing.T) {
	for name, lost := range map[string]byte{"deliveries": peer.FrameDeliver, "grant": peer.FrameGrant, "report": peer.FrameGrantReport} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[2].Connect(t)
				fillQueue(t, s, 10, nil)
				in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 2)
				in.ExpectDeliveries(t, 2)
				loseFrames(h, lost, peer.FrameGrantReport) // a lane loses all frames after the first
				in.grant(mq.Grant{Limit: 5, Drain: true})
				brokertest.AdvanceTime(time.Second)
				loseFrames(h)
				h.SetLeader(1, h.Nodes[1])
				in.expectDrained(t, 5, 5)
				h.SetLeader(1, h.Nodes[0])
				in.grant(mq.Grant{Limit: 6})
				in.ExpectDeliveries(t, 6)
			})
		})
	}
}

// loseFrames makes the nodes ignore all frames of some kinds.
func loseFrames(h *brokertest.Cluster, kinds ...byte) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.AlterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
		if slices.Contains(kinds, frame[0]) {
			return []byte{peer.FrameCredit, 0}
		}
		return frame
	}
}

func TestDrainedGrantStaysUsedUpAfterLeaderChange(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 1, nil)
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 0)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 1, 0)
		h.SetLeader(1, h.Nodes[1])
		publishRepeated(t, s, "q", 1, "m")
		in.ExpectDeliveries(t, 1)
	})
}

func TestGrantFollowsRelocatedQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.Nodes[0].Connect(t).MustDeclare(t, brokertest.DurableQueue)
		s := h.Nodes[2].Connect(t)
		publishRepeated(t, s, "q", 10, "m")
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 2)
		in.ExpectDeliveries(t, 2)
		to := 3 - h.GroupOf("q")
		if err := h.RelocateQueue(t, h.Nodes[2], "q", to); err != nil {
			t.Fatal(err)
		}
		in.ExpectDeliveries(t, 2)
		in.grant(mq.Grant{Limit: 4, Drain: true})
		in.expectDrained(t, 4, 6)
	})
}

func TestDrainFollowsFetchedBody(t *testing.T) {
	for name, changesLeader := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[2].Connect(t)
				s.MustDeclare(t, brokertest.DurableQueue)
				publishRepeated(t, s, "q", 3, lentBody("large"))
				in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 0)
				unblock := holdFetches(t, h.Nodes[2], h.Nodes[0])
				in.grant(mq.Grant{Limit: 2, Drain: true})
				brokertest.AdvanceTime(100 * time.Millisecond)
				if changesLeader {
					h.SetLeader(1, h.Nodes[1])
					brokertest.AdvanceTime(100 * time.Millisecond)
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

func TestRevokedPendingDeliveryUsesNoGrant(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-queue-type", "quorum")})
		publishRepeated(t, s, "q", 1, lentBody("large"))
		unblock := holdFetches(t, h.Nodes[2], h.Nodes[0])
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q", Args: brokertest.Args("x-consumer-timeout", int32(1000))}, 1)
		brokertest.AdvanceTime(1500 * time.Millisecond)
		unblock()
		in.ExpectDeliveries(t, 1)
	})
}

func TestConsumersLearnWhichIsActive(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		expectActive := func(in *grantInbox, active bool) {
			t.Helper()
			got := in.takeReports()
			if len(got) != 1 || !got[0].SingleActive || got[0].Active != active || got[0].deliveries != 0 {
				t.Fatalf("got the reports %+v, want one with Active=%v before any delivery", got, active)
			}
		}
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 1, brokertest.Args("x-queue-type", "quorum", "x-single-active-consumer", true))
		first := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q"}, 0)
		expectActive(first, true)
		second := consumeGranted(t, h.Nodes[1].Connect(t), mq.ConsumeSpec{Queue: "q"}, 1)
		expectActive(second, false)
		preferred := consumeGranted(t, s, mq.ConsumeSpec{Queue: "q", Priority: 1}, 0)
		expectActive(preferred, true)
		expectActive(first, false)
		s.Close()
		second.ExpectDeliveries(t, 1)
		expectActive(second, true)
	})
}

func TestGrantsLimitStreamConsumer(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		s := h.Nodes[1].Connect(t)
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "s", Args: mq.Table{brokertest.OffsetFirst}}, 0)
		in.grant(mq.Grant{Limit: 5, Drain: true})
		in.expectDrained(t, 0, 0)
		h.AppendMessages(0, 5, 1)
		in.grant(mq.Grant{Limit: 2, Drain: true})
		in.expectDrained(t, 2, 3)
		s.MustSettle(t, mq.Unsent, in.All()[1])
		in.grant(mq.Grant{Limit: 100, Drain: true})
		in.expectDrained(t, 6, 0)
		brokertest.WantDeliveredOffsets(t, in.Inbox, 0, 1, 1, 2, 3, 4)

		filtered := consumeGranted(t, s, mq.ConsumeSpec{Queue: "s", Args: mq.Table{brokertest.OffsetFirst, {Key: "x-stream-filter", Value: "absent"}}}, 0)
		filtered.grant(mq.Grant{Limit: 5, Drain: true})
		filtered.expectDrained(t, 0, 0)
	})
}
