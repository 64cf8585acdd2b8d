package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// In these tests, a message is delivered twice if a resume omits what a node holds or has settled.

// awaitFrame waits until a paused node has a queued frame of the given kind. It then replaces the queued
// frames with the result of reorder.
func (n *testNode) awaitFrame(t *testing.T, kind byte, reorder func([]testFrame) []testFrame) {
	t.Helper()
	testwait.For(t, "the frame", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		if !slices.ContainsFunc(n.inbox, func(f testFrame) bool { return len(f.frame) > 0 && f.frame[0] == kind }) {
			return false
		}
		n.inbox = reorder(n.inbox)
		return true
	})
}

// getAsync starts a basic.get on "q".
func getAsync(t *testing.T, s *client) (got <-chan mq.Delivery) {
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
func (n *testNode) holdGet(begin func()) (send func()) {
	h, held := n.cluster, make(chan func(), 1)
	h.mu.Lock()
	h.holdFrame = func(from, to mq.NodeID, frame []byte) bool {
		if p := fields.Read(frame); from != n.id || p.Byte() != peer.FrameCall || p.Uint() == 0 || p.Byte() != peer.CallGet {
			return false
		}
		h.holdFrame = nil
		held <- func() { n.Send(to, frame) }
		return true
	}
	h.mu.Unlock()
	begin()
	return <-held
}

// wantNoDuplicate checks that a queue is empty once its leader and the consumer's node have handled their
// frames.
func (s *client) wantNoDuplicate(t *testing.T, name string, home, leader *testNode) {
	t.Helper()
	home.drainInbox()
	leader.drainInbox()
	d, ok, err := s.Get(t.Context(), name, true)
	if ok || err != nil {
		t.Fatalf("redelivered: %q, %v", d.Content.Body(), err)
	}
}

func TestResumeIncludesJustFetchedMessage(t *testing.T) {
	h := newCluster(t, 2, 1)
	leader, home := h.nodes[0], h.nodes[1]
	s := home.open(t)
	s.mustDeclare(t, durableQueue)
	s.publishTo(t, "", "q", "m", -1)
	var got <-chan mq.Delivery
	send := home.holdGet(func() { got = getAsync(t, s) })
	unblock := home.pause()
	send()
	home.awaitFrame(t, peer.FrameReply, func(in []testFrame) []testFrame {
		return append(in, testFrame{from: home.id, do: func() { home.Home.Begin(home.Broker.peers.Incarnation()) }})
	})
	unblock()
	<-got
	leader.open(t).wantNoDuplicate(t, "q", home, leader)
}

func TestGetAnsweredByFormerLeaderIsRetried(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		home, nextLeader := h.nodes[1], h.nodes[2]
		s := home.open(t)
		s.mustDeclare(t, durableQueue)
		s.publishTo(t, "", "q", "m", -1)
		var got <-chan mq.Delivery
		send := home.holdGet(func() { got = getAsync(t, s) })
		unblock := home.pause()
		send()
		var delayedFrames []testFrame
		home.awaitFrame(t, peer.FrameReply, func(in []testFrame) []testFrame { delayedFrames = in; return nil })
		h.setLeader(1, nextLeader)
		home.awaitFrame(t, peer.FrameLead, func(in []testFrame) []testFrame { return append(in, delayedFrames...) })
		unblock()
		if d := <-got; !d.Redelivered {
			t.Error("redelivered = false, want true")
		}
		h.nodes[0].open(t).wantNoDuplicate(t, "q", home, nextLeader)
	})
}

func TestWaitingGetRetriedOnSuspend(t *testing.T) {
	runSimulated(t, func(t *testing.T) { // in real time, the view lease can end during the pause
		h := newCluster(t, 2, 1)
		h.awaitLevels(t)
		h.raiseLevel(t) // to LevelFenced
		leader, home := h.nodes[0], h.nodes[1]
		s, other := home.open(t), leader.open(t)
		s.mustDeclare(t, durableQueue)
		s.mustDeclare(t, mq.QueueDeclare{Name: "busy", Durable: true})
		s.publishTo(t, "", "q", "m", -1)
		blocked, commit := h.stallProposals(1)
		other.mustPublish(t, "busy", "x", nil, 0)
		<-blocked
		got := getAsync(t, s) // waits for the delivered high-water mark
		shard, q := leader.Shard(1), home.View().Queue("/", "q").ID
		testwait.For(t, "the get", func() bool { return shard.Status(q).Gets == 1 })
		unblock := home.pause()
		h.corruptBatches("y") // a batch that cannot be read
		s.mustPublish(t, "busy", "y", nil, 0)
		testwait.For(t, "the get to be retried", func() bool { return shard.Status(q).Gets == 0 })
		commit()
		testwait.For(t, "the high-water mark to commit", func() bool { return leader.state(t, 1).Queue(q).HighWater() > 0 })
		unblock()
		<-got
		other.wantNoDuplicate(t, "q", home, leader)
	})
}

func TestSettlementInBlockedBatchSurvivesResume(t *testing.T) {
	h := newCluster(t, 3, 1)
	leader, home := h.nodes[0], h.nodes[2]
	s, other := home.open(t), h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	s.mustDeclare(t, mq.QueueDeclare{Name: "going", Durable: true})
	s.publishTo(t, "", "q", "m", -1)
	d := s.mustGet(t, "q")
	m := h.stallMetadata()
	done := make(chan error, 1)
	go func() { _, err := other.Change(t.Context(), mq.QueueDelete{Name: "going", IfEmpty: true}); done <- err }()
	<-m.reached
	s.mustPublish(t, "going", "late", nil, 0)
	s.settle(t, mq.Ack, d)
	shard := leader.Shard(1)
	bothBlocked := func() bool {
		st := shard.Status(0)
		return st.BlockedBatches == 2 && slices.Contains(st.Resumed, home.id)
	}
	testwait.For(t, "both batches to be blocked", bothBlocked)
	h.disconnect(leader, home)
	h.reconnect(leader, home)
	testwait.For(t, "both batches to be blocked again", bothBlocked)
	other.wantNoDuplicate(t, "q", home, leader)
	m.release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestLateGetResponseDoesNotRequeueAtNewLeader(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		oldLeader, home := h.nodes[1], h.nodes[2]
		s := home.open(t)
		s.mustDeclare(t, durableQueue)
		s.publishTo(t, "", "q", "m", -1)
		h.setLeader(1, oldLeader)
		advanceTime(time.Second)
		delayedReply := make(chan []byte, 1)
		h.mu.Lock()
		h.holdFrame = func(from, to mq.NodeID, frame []byte) bool {
			if from != oldLeader.id || to != home.id || frame[0] != peer.FrameReply {
				return false
			}
			h.holdFrame = nil
			delayedReply <- frame
			return true
		}
		h.mu.Unlock()
		if _, _, err := s.Get(shortContext(t), "q", false); err == nil {
			t.Fatal("the get succeeded, want no response")
		}
		h.setLeader(1, h.nodes[0])
		s.mustGet(t, "q")
		oldLeader.Send(home.id, <-delayedReply)
		h.nodes[0].open(t).wantNoDuplicate(t, "q", home, h.nodes[0])
	})
}
