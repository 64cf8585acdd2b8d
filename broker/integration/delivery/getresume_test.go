package delivery

import (
	"context"
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// In these tests, a message is delivered twice if a resume omits what a node holds or has settled.

// awaitFrame waits until a paused node has a queued frame of the given kind. It then replaces the queued
// frames with the result of reorder.
func awaitFrame(t *testing.T, n *brokertest.Node, kind byte, reorder func([]brokertest.Frame) []brokertest.Frame) {
	t.Helper()
	testwait.For(t, "the frame", func() bool {
		n.Mu.Lock()
		defer n.Mu.Unlock()
		if !slices.ContainsFunc(n.Incoming, func(f brokertest.Frame) bool { return len(f.Frame) > 0 && f.Frame[0] == kind }) {
			return false
		}
		n.Incoming = reorder(n.Incoming)
		return true
	})
}

// getAsync starts a basic.get on "q".
func getAsync(t *testing.T, s *brokertest.Client) (got <-chan mq.Delivery) {
	c := make(chan mq.Delivery, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	go func() {
		d, ok, err := s.Get(ctx, "q", false)
		if !ok || err != nil {
			t.Errorf("got no message: %v", err)
		}
		c <- d
	}()
	return c
}

// holdGet calls begin, which starts a basic.get on this node, and delays the request until send is called.
// When holdGet returns, the metadata leader has confirmed the permission, so the node can be paused.
func holdGet(n *brokertest.Node, begin func()) (send func()) {
	h, held := n.Cluster, make(chan func(), 1)
	h.Mu.Lock()
	h.HoldFrame = func(from, to mq.NodeID, frame []byte) bool {
		if p := fields.Read(frame); from != n.ID || p.Byte() != peer.FrameCall || p.Uint() == 0 || p.Byte() != peer.CallGet.Number() {
			return false
		}
		h.HoldFrame = nil
		held <- func() { n.Send(to, frame) }
		return true
	}
	h.Mu.Unlock()
	begin()
	return <-held
}

// wantNoDuplicate checks that a queue is empty once its leader and the consumer's node have handled their
// frames.
func wantNoDuplicate(t *testing.T, s *brokertest.Client, name string, home, leader *brokertest.Node) {
	t.Helper()
	home.DrainInbox()
	leader.DrainInbox()
	d, ok, err := s.Get(t.Context(), name, true)
	if ok || err != nil {
		t.Fatalf("redelivered: %q, %v", d.Content.Body(), err)
	}
}

func TestResumeIncludesJustFetchedMessage(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	leader, home := h.Nodes[0], h.Nodes[1]
	s := home.Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.PublishTo(t, "", "q", "m", -1)
	var got <-chan mq.Delivery
	send := holdGet(home, func() { got = getAsync(t, s) })
	unblock := home.Pause()
	send()
	awaitFrame(t, home, peer.FrameReply, func(in []brokertest.Frame) []brokertest.Frame {
		return append(in, brokertest.Frame{From: home.ID, Do: func() { home.Home.Begin(home.Parts().Peers.Incarnation()) }})
	})
	unblock()
	<-got
	wantNoDuplicate(t, leader.Connect(t), "q", home, leader)
}

func TestGetAnsweredByFormerLeaderIsRetried(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home, nextLeader := h.Nodes[1], h.Nodes[2]
		s := home.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishTo(t, "", "q", "m", -1)
		var got <-chan mq.Delivery
		send := holdGet(home, func() { got = getAsync(t, s) })
		unblock := home.Pause()
		send()
		var delayedFrames []brokertest.Frame
		awaitFrame(t, home, peer.FrameReply, func(in []brokertest.Frame) []brokertest.Frame { delayedFrames = in; return nil })
		h.SetLeader(1, nextLeader)
		awaitFrame(t, home, peer.FrameLead, func(in []brokertest.Frame) []brokertest.Frame { return append(in, delayedFrames...) })
		unblock()
		if d := <-got; !d.Redelivered {
			t.Error("redelivered = false, want true")
		}
		wantNoDuplicate(t, h.Nodes[0].Connect(t), "q", home, nextLeader)
	})
}

func TestWaitingGetRetriedOnSuspend(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) { // in real time, the view lease can end during the pause
		h := brokertest.NewCluster(t, 2, 1)
		leader, home := h.Nodes[0], h.Nodes[1]
		s, other := home.Connect(t), leader.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustDeclare(t, mq.QueueDeclare{Name: "busy", Durable: true})
		s.PublishTo(t, "", "q", "m", -1)
		blocked, commit := h.StallProposals(1)
		other.MustPublish(t, "busy", "x", nil, 0)
		<-blocked
		got := getAsync(t, s) // waits for the delivered high-water mark
		shard, q := leader.Shard(1), home.View().Queue("/", "q").ID
		testwait.For(t, "the get", func() bool { return shard.Status(q).Gets == 1 })
		unblock := home.Pause()
		h.CorruptBatches("y") // a batch that cannot be read
		s.MustPublish(t, "busy", "y", nil, 0)
		testwait.For(t, "the get to be retried", func() bool { return shard.Status(q).Gets == 0 })
		commit()
		testwait.For(t, "the high-water mark to commit", func() bool { return leader.State(t, 1).Queue(q).HighWater() > 0 })
		unblock()
		<-got
		wantNoDuplicate(t, other, "q", home, leader)
	})
}

func TestLateGetResponseDoesNotRequeueAtNewLeader(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		oldLeader, home := h.Nodes[1], h.Nodes[2]
		s := home.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishTo(t, "", "q", "m", -1)
		h.SetLeader(1, oldLeader)
		brokertest.AdvanceTime(time.Second)
		delayedReply := make(chan []byte, 1)
		h.Mu.Lock()
		h.HoldFrame = func(from, to mq.NodeID, frame []byte) bool {
			if from != oldLeader.ID || to != home.ID || frame[0] != peer.FrameReply {
				return false
			}
			h.HoldFrame = nil
			delayedReply <- frame
			return true
		}
		h.Mu.Unlock()
		if _, _, err := s.Get(brokertest.ShortContext(t), "q", false); err == nil {
			t.Fatal("the get succeeded, want no response")
		}
		h.SetLeader(1, h.Nodes[0])
		s.MustGet(t, "q")
		oldLeader.Send(home.ID, <-delayedReply)
		wantNoDuplicate(t, h.Nodes[0].Connect(t), "q", home, h.Nodes[0])
	})
}
