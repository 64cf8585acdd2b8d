package broker

import (
	"slices"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

// holdOneMessage declares "q" and leaves its only message unacknowledged at a new client of home.
func holdOneMessage(t *testing.T, home *testNode) (s *client, in *inbox) {
	t.Helper()
	s, in = home.open(t), newInbox()
	s.mustDeclare(t, durableQueue)
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.publishTo(t, "", "q", "m", -1)
	testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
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
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				home, newLeader := h.nodes[1], h.nodes[2]
				s, in := holdOneMessage(t, home)
				other, otherInbox := h.nodes[0].open(t), newInbox()
				other.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
				if c.beforeElection {
					h.disconnect(home, newLeader)
				} else {
					h.mu.Lock()
					h.dropFrame = func(_, at mq.NodeID, f []byte) bool { return at == home.id && f[0] == peer.FrameLead }
					h.mu.Unlock()
				}
				h.setLeader(1, newLeader)
				if !c.beforeElection {
					h.disconnect(home, newLeader)
				}
				<-time.After(300 * time.Millisecond)
				h.mu.Lock()
				h.dropFrame = nil
				h.mu.Unlock()
				h.reconnect(home, newLeader)
				<-time.After(300 * time.Millisecond)
				if got := otherInbox.all(); len(got) > 0 {
					t.Fatalf("redelivered: %q", got[0].Content.Body())
				}
				s.settle(t, mq.Ack, in.all()...)
				testwait.For(t, "the ack", func() bool { return newLeader.state(t, 1).Queue(newLeader.View().Queue("/", "q").ID).Count() == 0 })
			})
		})
	}
}

// A crashed node's clients are certainly gone, so there is nothing to wait for.
func TestNewLeaderDoesNotWaitForCrashedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		home, newLeader := h.nodes[1], h.nodes[2]
		holdOneMessage(t, home)
		h.crash(home)
		began := time.Now()
		h.setLeader(1, newLeader)
		if _, ok, err := newLeader.open(t).Get(t.Context(), "q", true); !ok || err != nil || time.Since(began) > 50*time.Millisecond {
			t.Errorf("Get = %v, %v after %v; want a message at once", ok, err, time.Since(began))
		}
	})
}

func TestResumedConsumerAttachesAfterExclusiveLeaves(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		home, newLeader := h.nodes[1], h.nodes[2]
		s, in := home.open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.disconnect(home, h.nodes[0])
		h.disconnect(home, newLeader)
		h.setLeader(1, newLeader)
		<-time.After(time.Second)
		other := newLeader.open(t)
		id := other.mustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true}, newInbox())
		h.reconnect(home, h.nodes[0])
		h.reconnect(home, newLeader)
		<-time.After(time.Second)
		if err := other.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		other.publishTo(t, "", "q", "m", -1)
		<-time.After(time.Minute)
		in.mu.Lock()
		defer in.mu.Unlock()
		if len(in.deliveries) == 0 && in.cancelErr == nil {
			t.Errorf("the only consumer got neither the message nor a cancel within a minute; queue: %+v", newLeader.Shard(1).Stat(newLeader.View().Queue("/", "q").ID))
		}
	})
}

// The former leader has settled the message, so its late delivery is the only copy.
func TestLeaderChangeLosesNoNoAckDelivery(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		leader, home, nextLeader := h.nodes[0], h.nodes[1], h.nodes[2]
		s, in := home.open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		var delayedFrame []byte
		h.mu.Lock()
		h.holdFrame = func(from, to mq.NodeID, f []byte) bool {
			if from == leader.id && to == home.id && f[0] == peer.FrameDeliver {
				delayedFrame = slices.Clone(f)
				return true
			}
			return false
		}
		h.mu.Unlock()
		leader.open(t).publishTo(t, "", "q", "m", -1)
		id := leader.View().Queue("/", "q").ID
		testwait.For(t, "the leader to settle the message", func() bool { return nextLeader.state(t, 1).Queue(id).Count() == 0 })
		h.setLeader(1, nextLeader)
		testwait.For(t, "the node to know its leader", func() bool { n, _, _ := home.Leader(1); return n == nextLeader.id })
		h.mu.Lock()
		h.holdFrame = nil
		h.mu.Unlock()
		leader.Send(home.id, delayedFrame)
		<-time.After(time.Minute)
		if len(in.all()) != 1 {
			t.Errorf("got %d deliveries, want 1", len(in.all()))
		}
	})
}

func TestRelocatedQueueWaitsForBrieflyDisconnectedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 2)
		leader, home, newLeader := h.nodes[0], h.nodes[1], h.nodes[2]
		h.setLeader(2, newLeader)
		testwait.For(t, "the leaders", func() bool { n, _, _ := leader.Leader(2); return n == newLeader.id })
		leader.open(t).mustDeclare(t, durableQueue) // in group 1, which its node leads
		s, in := home.open(t), newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.publishTo(t, "", "q", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		other, otherInbox := leader.open(t), newInbox()
		other.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		h.disconnect(home, newLeader)
		disconnectedAt := time.Now()
		if err := h.relocateQueue(t, leader, "q", 2); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the other consumer to resume", func() bool {
			return newLeader.Shard(2).Stat(newLeader.View().Queue("/", "q").ID).Consumers == 1
		})
		newLeader.drainInbox()
		leader.drainInbox()
		elapsed := time.Since(disconnectedAt)
		h.reconnect(home, newLeader)
		advanceTime(100 * time.Millisecond)
		if got := otherInbox.all(); len(got) > 0 {
			t.Errorf("the message was redelivered only %v after the disconnect", elapsed)
		}
	})
}

func TestNodeAheadOfLeaderAwaitedAfterDisconnect(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		home, newLeader := h.nodes[1], h.nodes[2]
		s, _ := holdOneMessage(t, home)
		other, otherInbox := h.nodes[0].open(t), newInbox()
		other.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		catchUp := h.lag(mq.MetadataGroup, newLeader)
		s.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		s.mustConsume(t, mq.ConsumeSpec{Queue: "new"}, newInbox())
		h.setLeader(1, newLeader)
		<-time.After(2500 * time.Millisecond)
		if got := otherInbox.all(); len(got) > 0 {
			t.Fatal("redelivered before the disconnect")
		}
		h.disconnect(home, newLeader)
		<-time.After(100 * time.Millisecond)
		h.reconnect(home, newLeader)
		<-time.After(100 * time.Millisecond)
		catchUp()
		<-time.After(time.Second)
		if got := otherInbox.all(); len(got) > 0 {
			t.Errorf("redelivered: %q", got[0].Content.Body())
		}
	})
}
