package transfer

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/mq"
)

// After a relocation, each node reports its consumers and unacknowledged messages to the queue's new leader.
// In these tests, requests reach the leader before one of the reports.

func TestPurgeAwaitsReportsAfterFailover(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, home := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[2].Connect(t)
		held := home.MustGet(t, "q")
		catchUp := h.RelocateWithLag(t, h.Nodes[2], 2)
		h.SetLeader(2, h.Nodes[0])
		brokertest.AdvanceTime(100 * time.Millisecond)
		time.AfterFunc(100*time.Millisecond, catchUp)
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		brokertest.AdvanceTime(time.Second)
		home.MustSettle(t, mq.Requeue, held)
		if n := home.ReadyCount(t, "q"); n != 1 {
			t.Errorf("%d messages are left, want the one that a client held during the purge", n)
		}
	})
}

// The leader defers the report from the consumer's node until it has newer metadata, which arrive as a
// snapshot.
func TestResizeDoesNotOvertakeReport(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		leader, home, in := h.Nodes[1], h.Nodes[2].Connect(t), brokertest.NewInbox()
		restore := func(snapshot []byte) {
			if err := leader.Metadata().Restore(bytes.NewReader(snapshot)); err != nil {
				t.Fatal(err)
			}
		}
		old := leader.View().AppendTo(nil)
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		id := home.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		catchUp := h.RelocateWithLag(t, h.Nodes[2], 2)
		current := leader.View().AppendTo(nil)
		h.SetLeader(2, h.Nodes[0]) // a leader would treat the older metadata as the queue's deletion
		h.Lag(mq.MetadataGroup, leader)
		restore(old)
		h.SetLeader(2, leader)
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		brokertest.AdvanceTime(time.Millisecond)
		restore(current)
		home.Resize(t.Context(), id, 3, 0)
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, in, "0", "1", "2")
	})
}

// Unacknowledged messages do not count against the length limit, so the leader needs the nodes' reports
// before it admits a publish.
func TestRelocatedQueueAdmissionAwaitsReports(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, catchUp := relocateWithHeldMessage(t, h)
		acks := brokertest.NewConfirms()
		s.MustPublish(t, "q", "fits", acks, 1)
		s.MustPublish(t, "q", "one too many", acks, 2)
		s.Flush()
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		brokertest.AdvanceTime(100 * time.Millisecond)
		if first, second := acks.Outcome(1), acks.Outcome(2); first != mq.Confirmed || second != mq.Refused {
			t.Errorf("the outcomes are %v and %v, want the first message confirmed and the second refused", first, second)
		}
	})
}

// relocateWithHeldMessage relocates a queue with a limit of one message, whose only message is held by a client
// of the third node. That node learns of the relocation at CatchUp.
func relocateWithHeldMessage(t *testing.T, h *brokertest.Cluster) (s *brokertest.Client, catchUp func()) {
	t.Helper()
	s = h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish")})
	s.PublishTo(t, "", "q", "held", -1)
	h.Nodes[2].Connect(t).MustGet(t, "q")
	return s, h.RelocateWithLag(t, h.Nodes[2], 2)
}

func TestNewLeaderAdmissionAwaitsReports(t *testing.T) {
	for name, delay := range map[string]time.Duration{"before the resumes": 0, "after the resumes": 100 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				s, catchUp := relocateWithHeldMessage(t, h)
				acks := brokertest.NewConfirms()
				time.AfterFunc(50*time.Millisecond, h.Nodes[2].Pause())
				h.SetLeader(2, h.Nodes[0])
				brokertest.AdvanceTime(delay)
				s.MustPublish(t, "q", "fits", acks, 1)
				brokertest.AdvanceTime(100 * time.Millisecond)
				catchUp()
				brokertest.AdvanceTime(100 * time.Millisecond)
				if got := acks.Outcome(1); got != mq.Confirmed {
					t.Errorf("the outcome is %v, want a confirm", got)
				}
			})
		})
	}
}

// The leader ignores a resume from an ended incarnation, so that resume does not end the wait for the node's
// report.
func TestRelocatedQueueAwaitsNextIncarnation(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, catchUp := relocateWithHeldMessage(t, h)
		defer catchUp()
		acks, holder := brokertest.NewConfirms(), h.Nodes[2]
		s.MustPublish(t, "q", "waits", acks, 1)
		if _, err := h.Nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: holder.Parts().Peers.IncarnationID()}); err != nil {
			t.Fatal(err)
		}
		h.Disconnect(h.Nodes[1], holder)
		h.Reconnect(h.Nodes[1], holder)
		brokertest.AdvanceTime(100 * time.Millisecond)
		if acks.Count() != 0 {
			t.Fatalf("the outcome is %v before the holder has reported", acks.Outcome(1))
		}
		brokertest.AdvanceTime(shard.ResumeWait)
		if acks.Count() != 1 {
			t.Error("the message has no outcome after the wait for the reports")
		}
	})
}

func TestStartingNodeDoesNotPauseMovedQueue(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, leader, in := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[0], brokertest.NewInbox()
		err := <-h.StartRelocation(t, leader, 2)
		if err != nil {
			t.Fatal(err)
		}
		h.SetLeader(2, leader)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		brokertest.AdvanceTime(5 * time.Second)

		const incarnation, consumers, holders, metadataIndex = 0, 0, 0, 0
		leader.Frame(h.Nodes[2].ID, []byte{peer.FrameResume, 2, byte(h.Groups[2].Term), incarnation, consumers, holders, metadataIndex})
		s.PublishTo(t, "", "q", "next", -1)
		brokertest.AdvanceTime(200 * time.Millisecond)
		delivered := len(in.All())
		if delivered != brokertest.InitialMessageCount+1 {
			t.Errorf("%d messages were delivered, want %d", delivered, brokertest.InitialMessageCount+1)
		}
	})
}

// A publish to the relocated queue waits for the third node's report, and an ack for another queue waits behind it.
func TestSettlementInBlockedBatchSurvivesResume(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		home, leader := h.Nodes[0], h.Nodes[1]
		other := leader.Connect(t)
		other.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		other.PublishTo(t, "", "other", "m", -1)

		s, catchUp := relocateWithHeldMessage(t, h)
		defer catchUp()
		d := s.MustGet(t, "other")
		s.MustPublish(t, "q", "waits", nil, 0)
		brokertest.AdvanceTime(10 * time.Millisecond)
		s.MustSettle(t, mq.Ack, d)

		wantBothBlocked := func() {
			t.Helper()
			brokertest.AdvanceTime(100 * time.Millisecond)
			if st := leader.Shard(2).Status(0); st.BlockedBatches != 2 || !slices.Contains(st.Resumed, home.ID) {
				t.Fatalf("%d batches are blocked, and %v have resumed; want 2, and the client's node", st.BlockedBatches, st.Resumed)
			}
		}
		wantBothBlocked()
		h.Disconnect(leader, home)
		h.Reconnect(leader, home)
		wantBothBlocked()

		if d, found, err := other.Get(t.Context(), "other", true); found || err != nil {
			t.Errorf("redelivered: %q, %v", d.Content.Body(), err)
		}
	})
}
