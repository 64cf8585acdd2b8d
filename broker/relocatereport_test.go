package broker

import (
	"bytes"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/mq"
)

// After a relocation, each node reports its consumers and unacknowledged messages to the queue's new leader.
// In these tests, requests reach the leader before one of the reports.

func TestPurgeAwaitsReportsAfterFailover(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, home := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[2].open(t)
		held := home.mustGet(t, "q")
		catchUp := h.relocateWithLag(t, h.nodes[2], 2)
		h.setLeader(2, h.nodes[0])
		advanceTime(100 * time.Millisecond)
		time.AfterFunc(100*time.Millisecond, catchUp)
		s.mustChange(t, mq.QueuePurge{Name: "q"})
		advanceTime(time.Second)
		home.settle(t, mq.Requeue, held)
		if n := home.readyCount(t, "q"); n != 1 {
			t.Errorf("%d messages are left, want the one that a client held during the purge", n)
		}
	})
}

// The leader defers the report from the consumer's node until it has newer metadata, which arrive as a
// snapshot.
func TestResizeDoesNotOvertakeReport(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		leader, home, in := h.nodes[1], h.nodes[2].open(t), newInbox()
		restore := func(snapshot []byte) {
			if err := leader.Metadata().Restore(bytes.NewReader(snapshot)); err != nil {
				t.Fatal(err)
			}
		}
		old := leader.View().AppendTo(nil)
		h.declareWithMessages(t, mq.QueueDeclare{})
		id := home.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		catchUp := h.relocateWithLag(t, h.nodes[2], 2)
		current := leader.View().AppendTo(nil)
		h.setLeader(2, h.nodes[0]) // a leader would treat the older metadata as the queue's deletion
		h.lag(mq.MetadataGroup, leader)
		restore(old)
		h.setLeader(2, leader)
		advanceTime(100 * time.Millisecond)
		catchUp()
		advanceTime(time.Millisecond)
		restore(current)
		home.Resize(t.Context(), id, 3, 0)
		advanceTime(time.Second)
		wantDelivered(t, in, "0", "1", "2")
	})
}

// Unacknowledged messages do not count against the length limit, so the leader needs the nodes' reports
// before it admits a publish.
func TestRelocatedQueueAdmissionAwaitsReports(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, catchUp := h.relocateWithHeldMessage(t)
		acks := newConfirms()
		s.mustPublish(t, "q", "fits", acks, 1)
		s.mustPublish(t, "q", "one too many", acks, 2)
		s.Flush()
		advanceTime(100 * time.Millisecond)
		catchUp()
		advanceTime(100 * time.Millisecond)
		if first, second := acks.outcome(1), acks.outcome(2); first != mq.Confirmed || second != mq.Refused {
			t.Errorf("the outcomes are %v and %v, want the first message confirmed and the second refused", first, second)
		}
	})
}

// relocateWithHeldMessage relocates a queue with a limit of one message, whose only message is held by a client
// of the third node. That node learns of the relocation at catchUp.
func (h *testCluster) relocateWithHeldMessage(t *testing.T) (s *client, catchUp func()) {
	t.Helper()
	s = h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(1), "x-overflow", "reject-publish")})
	s.publishTo(t, "", "q", "held", -1)
	h.nodes[2].open(t).mustGet(t, "q")
	return s, h.relocateWithLag(t, h.nodes[2], 2)
}

func TestNewLeaderAdmissionAwaitsReports(t *testing.T) {
	for name, delay := range map[string]time.Duration{"before the resumes": 0, "after the resumes": 100 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				s, catchUp := h.relocateWithHeldMessage(t)
				acks := newConfirms()
				time.AfterFunc(50*time.Millisecond, h.nodes[2].pause())
				h.setLeader(2, h.nodes[0])
				advanceTime(delay)
				s.mustPublish(t, "q", "fits", acks, 1)
				advanceTime(100 * time.Millisecond)
				catchUp()
				advanceTime(100 * time.Millisecond)
				if got := acks.outcome(1); got != mq.Confirmed {
					t.Errorf("the outcome is %v, want a confirm", got)
				}
			})
		})
	}
}

// The leader ignores a resume from an ended incarnation, so that resume does not end the wait for the node's
// report.
func TestRelocatedQueueAwaitsNextIncarnation(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, catchUp := h.relocateWithHeldMessage(t)
		defer catchUp()
		acks, holder := newConfirms(), h.nodes[2]
		s.mustPublish(t, "q", "waits", acks, 1)
		if _, err := h.nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: holder.Broker.peers.IncarnationID()}); err != nil {
			t.Fatal(err)
		}
		h.disconnect(h.nodes[1], holder)
		h.reconnect(h.nodes[1], holder)
		advanceTime(100 * time.Millisecond)
		if acks.count() != 0 {
			t.Fatalf("the outcome is %v before the holder has reported", acks.outcome(1))
		}
		advanceTime(shard.ResumeWait)
		if acks.count() != 1 {
			t.Error("the message has no outcome after the wait for the reports")
		}
	})
}

func TestStartingNodeDoesNotPauseMovedQueue(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, leader, in := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[0], newInbox()
		err := <-h.startRelocation(t, leader, 2)
		if err != nil {
			t.Fatal(err)
		}
		h.setLeader(2, leader)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		advanceTime(5 * time.Second)

		const incarnation, consumers, holders, metadataIndex = 0, 0, 0, 0
		leader.Frame(h.nodes[2].id, []byte{peer.FrameResume, 2, byte(h.groups[2].term), incarnation, consumers, holders, metadataIndex})
		s.publishTo(t, "", "q", "next", -1)
		advanceTime(200 * time.Millisecond)
		delivered := len(in.all())
		if delivered != initialMessageCount+1 {
			t.Errorf("%d messages were delivered, want %d", delivered, initialMessageCount+1)
		}
	})
}
