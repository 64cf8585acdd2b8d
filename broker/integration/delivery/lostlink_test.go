package delivery

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

// holdOneMessage declares "q" and leaves its only message unacknowledged at a new client of home.
func holdOneMessage(t *testing.T, home *brokertest.Node) (s *brokertest.Client, in *brokertest.Inbox) {
	t.Helper()
	s, in = home.Connect(t), brokertest.NewInbox()
	s.MustDeclare(t, brokertest.DurableQueue)
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.PublishTo(t, "", "q", "m", -1)
	testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
	return s, in
}

// A broken connection between two nodes is soon replaced by a relay through a third, so the clients of the
// disconnected node keep their messages.
func TestNewLeaderWaitsForBrieflyDisconnectedNode(t *testing.T) {
	for _, c := range []struct {
		when           string
		beforeElection bool
	}{{"before the election", true}, {"during the announcement", false}} {
		t.Run(c.when, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				home, newLeader := h.Nodes[1], h.Nodes[2]
				s, in := holdOneMessage(t, home)
				other, otherInbox := h.Nodes[0].Connect(t), brokertest.NewInbox()
				other.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
				if c.beforeElection {
					h.Disconnect(home, newLeader)
				} else {
					h.Mu.Lock()
					h.DropFrame = func(_, at mq.NodeID, f []byte) bool { return at == home.ID && f[0] == peer.FrameLead }
					h.Mu.Unlock()
				}
				h.SetLeader(1, newLeader)
				if !c.beforeElection {
					h.Disconnect(home, newLeader)
				}
				<-time.After(300 * time.Millisecond)
				h.Mu.Lock()
				h.DropFrame = nil
				h.Mu.Unlock()
				h.Reconnect(home, newLeader)
				<-time.After(300 * time.Millisecond)
				if got := otherInbox.All(); len(got) > 0 {
					t.Fatalf("redelivered: %q", got[0].Content.Body())
				}
				s.MustSettle(t, mq.Ack, in.All()...)
				testwait.For(t, "the ack", func() bool { return newLeader.State(t, 1).Queue(newLeader.View().Queue("/", "q").ID).Count() == 0 })
			})
		})
	}
}

// A crashed node's clients are certainly gone, so there is nothing to wait for.
func TestNewLeaderDoesNotWaitForCrashedNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home, newLeader := h.Nodes[1], h.Nodes[2]
		holdOneMessage(t, home)
		h.Crash(home)
		began := time.Now()
		h.SetLeader(1, newLeader)
		if _, ok, err := newLeader.Connect(t).Get(t.Context(), "q", true); !ok || err != nil || time.Since(began) > 50*time.Millisecond {
			t.Errorf("Get = %v, %v after %v; want a message at once", ok, err, time.Since(began))
		}
	})
}

func TestResumedConsumerAttachesAfterExclusiveLeaves(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home, newLeader := h.Nodes[1], h.Nodes[2]
		s, in := home.Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.Disconnect(home, h.Nodes[0])
		h.Disconnect(home, newLeader)
		h.SetLeader(1, newLeader)
		<-time.After(time.Second)
		other := newLeader.Connect(t)
		id := other.MustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true}, brokertest.NewInbox())
		h.Reconnect(home, h.Nodes[0])
		h.Reconnect(home, newLeader)
		<-time.After(time.Second)
		if err := other.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		other.PublishTo(t, "", "q", "m", -1)
		<-time.After(time.Minute)
		in.Mu.Lock()
		defer in.Mu.Unlock()
		if len(in.Deliveries) == 0 && in.CancelErr == nil {
			t.Errorf("the only consumer got neither the message nor a cancel within a minute; queue: %+v", newLeader.Shard(1).Stat(newLeader.View().Queue("/", "q").ID))
		}
	})
}

// The former leader has settled the message, so its late delivery is the only copy.
func TestLeaderChangeLosesNoNoAckDelivery(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		leader, home, nextLeader := h.Nodes[0], h.Nodes[1], h.Nodes[2]
		s, in := home.Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		var delayedFrame []byte
		h.Mu.Lock()
		h.HoldFrame = func(from, to mq.NodeID, f []byte) bool {
			if from == leader.ID && to == home.ID && f[0] == peer.FrameDeliver {
				delayedFrame = slices.Clone(f)
				return true
			}
			return false
		}
		h.Mu.Unlock()
		leader.Connect(t).PublishTo(t, "", "q", "m", -1)
		id := leader.View().Queue("/", "q").ID
		testwait.For(t, "the leader to settle the message", func() bool { return nextLeader.State(t, 1).Queue(id).Count() == 0 })
		h.SetLeader(1, nextLeader)
		testwait.For(t, "the node to know its leader", func() bool { n, _, _ := home.Leader(1); return n == nextLeader.ID })
		h.Mu.Lock()
		h.HoldFrame = nil
		h.Mu.Unlock()
		leader.Send(home.ID, delayedFrame)
		<-time.After(time.Minute)
		if len(in.All()) != 1 {
			t.Errorf("got %d deliveries, want 1", len(in.All()))
		}
	})
}

func TestRelocatedQueueWaitsForBrieflyDisconnectedNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		leader, home, newLeader := h.Nodes[0], h.Nodes[1], h.Nodes[2]
		h.SetLeader(2, newLeader)
		testwait.For(t, "the leaders", func() bool { n, _, _ := leader.Leader(2); return n == newLeader.ID })
		leader.Connect(t).MustDeclare(t, brokertest.DurableQueue) // in group 1, which its node leads
		s, in := home.Connect(t), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.PublishTo(t, "", "q", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		other, otherInbox := leader.Connect(t), brokertest.NewInbox()
		other.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		h.Disconnect(home, newLeader)
		disconnectedAt := time.Now()
		if err := h.RelocateQueue(t, leader, "q", 2); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the other consumer to resume", func() bool {
			return newLeader.Shard(2).Stat(newLeader.View().Queue("/", "q").ID).Consumers == 1
		})
		newLeader.DrainInbox()
		leader.DrainInbox()
		elapsed := time.Since(disconnectedAt)
		h.Reconnect(home, newLeader)
		brokertest.AdvanceTime(100 * time.Millisecond)
		if got := otherInbox.All(); len(got) > 0 {
			t.Errorf("the message was redelivered only %v after the disconnect", elapsed)
		}
	})
}

func TestNodeAheadOfLeaderAwaitedAfterDisconnect(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home, newLeader := h.Nodes[1], h.Nodes[2]
		s, _ := holdOneMessage(t, home)
		other, otherInbox := h.Nodes[0].Connect(t), brokertest.NewInbox()
		other.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		catchUp := h.Lag(mq.MetadataGroup, newLeader)
		s.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "new"}, brokertest.NewInbox())
		h.SetLeader(1, newLeader)
		<-time.After(2500 * time.Millisecond)
		if got := otherInbox.All(); len(got) > 0 {
			t.Fatal("redelivered before the disconnect")
		}
		h.Disconnect(home, newLeader)
		<-time.After(100 * time.Millisecond)
		h.Reconnect(home, newLeader)
		<-time.After(100 * time.Millisecond)
		catchUp()
		<-time.After(time.Second)
		if got := otherInbox.All(); len(got) > 0 {
			t.Errorf("redelivered: %q", got[0].Content.Body())
		}
	})
}
