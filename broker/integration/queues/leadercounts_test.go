package queues

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/mq"
)

// deposeLeader makes oldLeader the leader of group 1 and then replaces it with the first node. oldLeader
// learns of the change one second later.
func deposeLeader(h *brokertest.Cluster, oldLeader *brokertest.Node) {
	h.SetLeader(1, oldLeader)
	brokertest.AdvanceTime(time.Second)
	oldLeader.NoLease.Store(true)
	catchUp, restore := h.Lag(1, oldLeader), h.DropFrames(peer.FrameLead, oldLeader)
	h.Groups[1].Mu.Lock()
	h.Groups[1].Leader = "" // so that SetLeader does not notify the old leader
	h.Groups[1].Mu.Unlock()
	h.SetLeader(1, h.Nodes[0])
	time.AfterFunc(time.Second, func() {
		restore()
		oldLeader.Shard(1).Follow()
		catchUp()
		h.SetLeader(1, h.Nodes[2])
	})
}

func TestNewLeaderCountsOnlyAfterResumes(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{})
		h.Nodes[2].Connect(t).ConsumeUnacked(t, "q", brokertest.InitialMessageCount)
		time.AfterFunc(100*time.Millisecond, h.Nodes[2].Pause())
		h.SetLeader(1, h.Nodes[1])
		r, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
		if err != nil || r.Messages != 0 || r.Consumers != 1 {
			t.Errorf("%d messages and %d consumers, want 0 and 1: %v", r.Messages, r.Consumers, err)
		}
	})
}

func TestDeposedLeaderServesNoCounts(t *testing.T) {
	for name, op := range map[string]mq.Op{"declare": mq.QueueDeclare{Name: "q", Passive: true}, "purge": mq.QueuePurge{Name: "q"}} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				old := h.Nodes[1]
				s := old.Connect(t)
				s.MustDeclare(t, brokertest.DurableQueue)
				deposeLeader(h, old)
				h.Nodes[0].Connect(t).PublishTo(t, "", "q", "m", -1)
				if r, err := s.Change(t.Context(), op); err != nil || r.Messages != 1 {
					t.Errorf("%d messages, want 1: %v", r.Messages, err)
				}
				brokertest.AdvanceTime(time.Second)
			})
		})
	}
}

// The leader reports the queue's message count for the deletion, and is replaced before it learns that the
// queue was deleted.
func TestCommittedRejectsSurviveDeletionAndFailover(t *testing.T) {
	for name, beforeDeletion := range map[string]func(h *brokertest.Cluster){
		"the leader cannot confirm the policies": func(*brokertest.Cluster) { brokertest.AdvanceTime(2 * time.Second) },
		"the leader is new": func(h *brokertest.Cluster) {
			time.AfterFunc(time.Second, h.Nodes[2].Pause())
			h.SetLeader(1, h.Nodes[1])
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.DeadLetterArgs()})
				s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
				h.SetLeader(1, h.Nodes[1])
				d := s.MustGet(t, "q")
				catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
				s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
				s.MustSettle(t, mq.Discard, d)
				brokertest.AdvanceTime(100 * time.Millisecond)
				beforeDeletion(h)
				time.AfterFunc(5*time.Second, func() { h.SetLeader(1, h.Nodes[0]) })
				s.MustChange(t, mq.QueueDelete{Name: "q"})
				brokertest.AdvanceTime(10 * time.Second)
				catchUp()
				s.WantReady(t, "dead", 1)
			})
		})
	}
}

// The leader gets current metadata while it waits to delete the queue, and fails before its next commit.
func TestCommittedRejectsSurviveAutoDeleteByStaleLeader(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, in := h.DeclareWithMessages(t, mq.QueueDeclare{AutoDelete: true, Args: brokertest.DeadLetterArgs()}), brokertest.NewInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		h.SetLeader(1, h.Nodes[1])
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		brokertest.WantDelivered(t, in, "0")
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		s.MustSettle(t, mq.Discard, in.All()[0])
		brokertest.AdvanceTime(2 * time.Second)
		awaitCancel := s.CancelAsync(t, id)
		unblock := h.DelayCommit(t, 1)
		catchUp()
		brokertest.AdvanceTime(3 * time.Second)
		h.SetLeader(1, h.Nodes[0])
		unblock()
		awaitCancel()
		brokertest.AdvanceTime(10 * time.Second)
		s.WantReady(t, "dead", 1)
	})
}

func TestDeclareAwaitingResumesCountsAsUse(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-expires", int32(100))})
		time.AfterFunc(595*time.Millisecond, h.Nodes[2].Pause()) // ends between two attempts of the declare
		h.SetLeader(1, h.Nodes[1])
		s.PublishTo(t, "", "q", "m", -1) // the leader starts the queue's idle timer
		brokertest.AdvanceTime(9 * time.Millisecond)
		s.WantReady(t, "q", brokertest.InitialMessageCount+1)
	})
}

func TestDeposedLeaderServesNoExchangeHistory(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Durable: true}, brokertest.DurableQueue)
		deposeLeader(h, h.Nodes[1])
		h.Nodes[0].Connect(t).PublishWithHeaders(t, "news", "k", "m", nil)
		s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "news"})
		brokertest.AdvanceTime(2 * time.Second)
		s.WantReady(t, "q", 1)
	})
}
