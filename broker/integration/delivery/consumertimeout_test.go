package delivery

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
)

// revokeInbox is an inbox that also records the deliveries that the leader revokes after a consumer timeout.
type revokeInbox struct {
	*brokertest.Inbox
	mu   sync.Mutex
	seqs []mq.Seq
}

func newRevokeInbox() *revokeInbox { return &revokeInbox{Inbox: brokertest.NewInbox()} }

func (r *revokeInbox) Revoked(seqs []mq.Seq) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seqs = append(r.seqs, seqs...)
}

func (r *revokeInbox) revoked() []mq.Seq {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.seqs)
}

func TestConsumerTimeoutRedelivers(t *testing.T) {
	for _, c := range []struct {
		name    string
		declare mq.QueueDeclare
		consume mq.ConsumeSpec
	}{
		{"queue argument", mq.QueueDeclare{Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(200))}, mq.ConsumeSpec{}},
		{"consumer argument", mq.QueueDeclare{Durable: true}, mq.ConsumeSpec{Args: brokertest.Args("x-consumer-timeout", int64(200))}},
		{"consumer argument overrides", mq.QueueDeclare{Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(3600_000))},
			mq.ConsumeSpec{Args: brokertest.Args("x-consumer-timeout", int32(200))}},
		{"transient queue", mq.QueueDeclare{Args: brokertest.Args("x-consumer-timeout", int32(200))}, mq.ConsumeSpec{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s := h.Nodes[1].Connect(t)
				c.declare.Name, c.consume.Queue, c.consume.Prefetch = "q", "q", 1
				s.MustDeclare(t, c.declare)
				stuckInbox := newRevokeInbox()
				s.MustConsume(t, c.consume, stuckInbox)
				s.PublishTo(t, "", "q", "m", -1)
				testwait.For(t, "delivery", func() bool { return len(stuckInbox.All()) == 1 })
				other := brokertest.NewInbox()
				h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", Priority: 5}, other)
				testwait.For(t, "delivery to the other consumer", func() bool { return len(other.All()) == 1 })
				d := other.All()[0]
				if string(d.Content.Body()) != "m" || !d.Redelivered {
					t.Errorf("got %q, redelivered=%v; want m, redelivered", d.Content.Body(), d.Redelivered)
				}
				testwait.For(t, "the revoke", func() bool { return len(stuckInbox.revoked()) == 1 })
				if got := stuckInbox.revoked()[0]; got != d.Seq {
					t.Errorf("revoked %d, want %d", got, d.Seq)
				}
				if stuckInbox.Inbox.CancelErr != nil {
					t.Error("the consumer was cancelled")
				}
			})
		})
	}
}

// A delivery with a long timeout must not delay the check of a later one with a short timeout.
func TestShortTimeoutAlongsideLongTimeout(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		longTimeoutInbox, shortTimeoutInbox := newRevokeInbox(), newRevokeInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1, Args: brokertest.Args("x-consumer-timeout", int32(3600_000))}, longTimeoutInbox)
		s.PublishTo(t, "", "q", "kept", -1)
		testwait.For(t, "the first delivery", func() bool { return len(longTimeoutInbox.All()) == 1 })
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2, Args: brokertest.Args("x-consumer-timeout", int32(200))}, shortTimeoutInbox)
		s.PublishTo(t, "", "q", "overdue", -1)
		testwait.For(t, "the first revoke", func() bool { return len(shortTimeoutInbox.revoked()) >= 1 })
		s.PublishTo(t, "", "q", "also overdue", -1) // on probation, the consumer skips the first
		testwait.For(t, "the second revoke", func() bool { return len(shortTimeoutInbox.revoked()) >= 2 })
		if len(longTimeoutInbox.revoked()) != 0 {
			t.Error("revoked from a consumer with a long timeout")
		}
	})
}

func TestSettledDeliveryNotRevoked(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(200))})
		in := newRevokeInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		noTimeoutInbox := newRevokeInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "calm", Durable: true})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "calm"}, noTimeoutInbox)
		s.PublishTo(t, "", "calm", "held for ever", -1)
		s.PublishTo(t, "", "q", "settled", -1)
		s.PublishTo(t, "", "q", "held", -1)
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 2 && len(noTimeoutInbox.All()) == 1 })
		s.MustSettle(t, mq.Ack, in.All()[0])
		testwait.For(t, "three deliveries of the unsettled message", func() bool { return len(in.All()) == 4 })
		for _, d := range in.All()[2:] {
			if string(d.Content.Body()) != "held" || !d.Redelivered {
				t.Errorf("got %q, redelivered=%v; want held, redelivered", d.Content.Body(), d.Redelivered)
			}
		}
		if len(noTimeoutInbox.revoked()) != 0 {
			t.Error("a queue without a timeout revoked a delivery")
		}
	})
}

func TestConsumerTimeoutAfterLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(400))})
		in := newRevokeInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		for i := range 5 {
			s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 5 })
		h.SetLeader(1, h.Nodes[2])
		if n := len(in.revoked()); n != 0 {
			t.Errorf("%d revoked before the timeout, want 0", n)
		}
		testwait.For(t, "all redeliveries", func() bool { return len(in.revoked()) >= 5 && len(in.All()) >= 10 })
		if got := h.Nodes[2].Shard(1).Stats().Returned; got < 5 {
			t.Errorf("the new leader requeued %d messages, want at least 5", got)
		}
	})
}

// The ack is in transit when the leader revokes the delivery. It must count, without an error.
func TestAckCrossingRevokeCounts(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(100))})
		in := newRevokeInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.PublishTo(t, "", "q", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		resume := h.Nodes[1].Pause() // the consumer's node does not receive the revoke
		defer resume()
		testwait.For(t, "the leader's revoke", func() bool { return h.Nodes[0].Shard(1).Stats().Returned > 0 })
		s.MustSettle(t, mq.Ack, in.All()[0])
		resume()
		testwait.For(t, "an empty queue", func() bool {
			st := h.Nodes[0].Shard(1).Stat(h.Nodes[0].View().Queue("/", "q").ID)
			return st.Ready+st.Unacked == 0
		})
		if got := in.revoked(); len(got) > 1 {
			t.Errorf("revoked = %v, want at most one", got)
		}
	})
}

func TestRevokeFromStaleLeaderIgnored(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	in := newRevokeInbox()
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.PublishTo(t, "", "q", "m", -1)
	testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
	q := h.Nodes[1].View().Queue("/", "q").ID
	term, _ := h.Nodes[0].Shard(1).Leading()
	for _, c := range []struct {
		from *brokertest.Node
		term uint64
	}{{h.Nodes[0], term - 1}, {h.Nodes[1], term}} {
		notice := peer.TimedOut{Term: c.term, Held: []peer.Unacked{{Queue: q, Consumer: id, Seqs: []mq.Seq{1}}}}
		h.Nodes[1].Frame(c.from.ID, peer.NewFrame(peer.FrameTimedOut, 1, notice.Layout))
	}
	h.Nodes[1].Frame(h.Nodes[0].ID, []byte{peer.FrameTimedOut, 1, 1, 200}) // malformed
	if got := in.revoked(); len(got) != 0 {
		t.Errorf("revoked = %v, want none", got)
	}
}

func TestConsumerTimeoutValidation(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	for value, wantReason := range map[any]string{
		"1s": `"expected integer, got longstr"`, int32(-1): "{value_negative,-1}", true: `"expected integer, got bool"`,
	} {
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q", Args: brokertest.Args("x-consumer-timeout", value)}, brokertest.NewInbox())
		brokertest.WantErrorText(t, err, "PRECONDITION_FAILED - invalid arg 'x-consumer-timeout' for queue 'q' in vhost '/': "+wantReason)
	}
}

func TestPolicyTimeoutAppliesToLiveConsumers(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		for _, q := range []string{"q", "own"} {
			s.MustDeclare(t, mq.QueueDeclare{Name: q, Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(3600_000))})
			s.PublishTo(t, "", q, "m", -1)
		}
		policyTimeoutInbox, ownTimeoutInbox := newRevokeInbox(), newRevokeInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, policyTimeoutInbox)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "own", Prefetch: 1, Args: brokertest.Args("x-consumer-timeout", int32(3600_000))}, ownTimeoutInbox)
		testwait.For(t, "deliveries", func() bool { return len(policyTimeoutInbox.All()) == 1 && len(ownTimeoutInbox.All()) == 1 })
		if _, err := h.Nodes[2].Propose(t.Context(), brokertest.PolicyOf("", "consumer-timeout", int64(200))); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the first revoke", func() bool { return len(policyTimeoutInbox.revoked()) == 1 })
		h.SetLeader(1, h.Nodes[2]) // the new leader learns the timeout from the resume
		testwait.For(t, "the second revoke", func() bool { return len(policyTimeoutInbox.revoked()) >= 2 })
		if len(ownTimeoutInbox.revoked()) > 0 {
			t.Error("revoked from a consumer with its own timeout")
		}
	})
}

// The old group's revocation arrives after the relocation. The new group's leader knows that the consumer holds
// the message and decides on its timeout, so the revocation must be ignored.
func TestRevokeFromFormerGroupIgnored(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-consumer-timeout", int32(500))})
		home, in := h.Nodes[2], newRevokeInbox()
		home.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		testwait.For(t, "a delivery", func() bool { return len(in.All()) == 1 })
		delayedStep := h.DelayStep(queue.StepActivate)
		relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
		arrive := <-delayedStep
		revoke := make(chan brokertest.Frame, 1)
		h.Mu.Lock()
		h.DropFrame = func(from, _ mq.NodeID, f []byte) bool {
			if f[0] == peer.FrameTimedOut {
				revoke <- brokertest.Frame{From: from, Frame: slices.Clone(f)}
			}
			return f[0] == peer.FrameTimedOut
		}
		h.Mu.Unlock()
		lateRevoke := <-revoke
		arrive()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		home.EnqueueFrame(lateRevoke)
		brokertest.AdvanceTime(100 * time.Millisecond)
		if len(in.revoked()) > 0 {
			t.Error("the former group's revocation reached the client")
		}
	})
}

func TestTimedOutConsumerRanksLastUntilItResponds(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, in := h.Nodes[2].Connect(t), newRevokeInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(10_000))})
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Priority: 5}, in)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, brokertest.NewInbox())
		s.PublishTo(t, "", "q", "m", -1)
		for i := range 5 { // no leader lasts as long as the timeout
			brokertest.AdvanceTime(6 * time.Second)
			h.SetLeader(1, h.Nodes[(i+1)%3])
		}
		s.PublishTo(t, "", "q", "for the other", -1)
		brokertest.AdvanceTime(time.Second)
		if len(in.revoked()) != 1 || len(in.All()) != 1 {
			t.Fatalf("%d revokes and %d deliveries, want one of each", len(in.revoked()), len(in.All()))
		}
		err := s.Settle(t.Context(), mq.Settlement{Verdict: mq.Ack, Revoked: []mq.ConsumerID{id}})
		if err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(time.Minute)
		s.PublishTo(t, "", "q", "next", -1)
		testwait.For(t, "the next delivery", func() bool { return len(in.All()) == 2 })
	})
}

func TestSingleActiveConsumerKeepsOrderAfterTimeout(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, in := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-consumer-timeout", int32(10_000), "x-single-active-consumer", true)}), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		brokertest.AdvanceTime(2 * time.Minute) // until the delivery counts as forgotten
		brokertest.WantBodies(t, in, "00")
	})
}

// writingInbox has begun to write each delivery, and its socket has not accepted them yet.
type writingInbox struct{ *brokertest.Inbox }

func (writingInbox) Revoked([]mq.Seq)                            {}
func (writingInbox) Revoke([]mq.Seq, time.Duration) (unsent int) { return 0 }

func TestDeliveryThatTimesOutWhileItIsWrittenKeepsItsPlace(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, in := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-consumer-timeout", int32(10_000))}), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, writingInbox{in})
		brokertest.AdvanceTime(15 * time.Second)

		s.ReturnCredit(in, 0, 1)
		brokertest.AdvanceTime(time.Second)
		brokertest.WantBodies(t, in, "0")
	})
}
