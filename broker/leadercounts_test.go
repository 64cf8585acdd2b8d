package broker

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/mq"
)

// dropFrames drops the frames of one kind that are sent to a node, until restore is called.
func (h *testCluster) dropFrames(kind byte, node *testNode) (restore func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(_, to mq.NodeID, frame []byte) bool { return to == node.id && frame[0] == kind }
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.dropFrame = nil
	}
}

// deposeLeader makes oldLeader the leader of group 1 and then replaces it with the first node. oldLeader
// learns of the change one second later.
func (h *testCluster) deposeLeader(oldLeader *testNode) {
	h.setLeader(1, oldLeader)
	advanceTime(time.Second)
	oldLeader.noLease.Store(true)
	catchUp, restore := h.lag(1, oldLeader), h.dropFrames(peer.FrameLead, oldLeader)
	h.groups[1].mu.Lock()
	h.groups[1].leader = "" // so that setLeader does not notify the old leader
	h.groups[1].mu.Unlock()
	h.setLeader(1, h.nodes[0])
	time.AfterFunc(time.Second, func() {
		restore()
		oldLeader.Shard(1).Follow()
		catchUp()
		h.setLeader(1, h.nodes[2])
	})
}

func TestNewLeaderCountsOnlyAfterResumes(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{})
		h.nodes[2].open(t).consumeUnacked(t, "q", initialMessageCount)
		time.AfterFunc(100*time.Millisecond, h.nodes[2].pause())
		h.setLeader(1, h.nodes[1])
		r, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
		if err != nil || r.Messages != 0 || r.Consumers != 1 {
			t.Errorf("%d messages and %d consumers, want 0 and 1: %v", r.Messages, r.Consumers, err)
		}
	})
}

func TestDeposedLeaderServesNoCounts(t *testing.T) {
	for name, op := range map[string]mq.Op{"declare": mq.QueueDeclare{Name: "q", Passive: true}, "purge": mq.QueuePurge{Name: "q"}} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				old := h.nodes[1]
				s := old.open(t)
				s.mustDeclare(t, durableQueue)
				h.deposeLeader(old)
				h.nodes[0].open(t).publishTo(t, "", "q", "m", -1)
				if r, err := s.Change(t.Context(), op); err != nil || r.Messages != 1 {
					t.Errorf("%d messages, want 1: %v", r.Messages, err)
				}
				advanceTime(time.Second)
			})
		})
	}
}

// The leader reports the queue's message count for the deletion, and is replaced before it learns that the
// queue was deleted.
func TestCommittedRejectsSurviveDeletionAndFailover(t *testing.T) {
	for name, beforeDeletion := range map[string]func(h *testCluster){
		"the leader cannot confirm the policies": func(*testCluster) { advanceTime(2 * time.Second) },
		"the leader is new": func(h *testCluster) {
			time.AfterFunc(time.Second, h.nodes[2].pause())
			h.setLeader(1, h.nodes[1])
		},
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.declareWithMessages(t, mq.QueueDeclare{Args: deadLetterArgs()})
				s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
				h.setLeader(1, h.nodes[1])
				d := s.mustGet(t, "q")
				catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
				s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
				s.settle(t, mq.Discard, d)
				advanceTime(100 * time.Millisecond)
				beforeDeletion(h)
				time.AfterFunc(5*time.Second, func() { h.setLeader(1, h.nodes[0]) })
				s.mustChange(t, mq.QueueDelete{Name: "q"})
				advanceTime(10 * time.Second)
				catchUp()
				s.wantReady(t, "dead", 1)
			})
		})
	}
}

// The leader gets current metadata while it waits to delete the queue, and fails before its next commit.
func TestCommittedRejectsSurviveAutoDeleteByStaleLeader(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, in := h.declareWithMessages(t, mq.QueueDeclare{AutoDelete: true, Args: deadLetterArgs()}), newInbox()
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		h.setLeader(1, h.nodes[1])
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		wantDelivered(t, in, "0")
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		s.settle(t, mq.Discard, in.all()[0])
		advanceTime(2 * time.Second)
		awaitCancel := s.cancelAsync(t, id)
		unblock := h.delayCommit(t, 1)
		catchUp()
		advanceTime(3 * time.Second)
		h.setLeader(1, h.nodes[0])
		unblock()
		awaitCancel()
		advanceTime(10 * time.Second)
		s.wantReady(t, "dead", 1)
	})
}

func TestDeclareAwaitingResumesCountsAsUse(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{Args: args("x-expires", int32(100))})
		time.AfterFunc(595*time.Millisecond, h.nodes[2].pause()) // ends between two attempts of the declare
		h.setLeader(1, h.nodes[1])
		s.publishTo(t, "", "q", "m", -1) // the leader starts the queue's idle timer
		advanceTime(9 * time.Millisecond)
		s.wantReady(t, "q", initialMessageCount+1)
	})
}

func TestDeposedLeaderServesNoExchangeHistory(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Durable: true}, durableQueue)
		h.deposeLeader(h.nodes[1])
		h.nodes[0].open(t).publishWithHeaders(t, "news", "k", "m", nil)
		s.mustChange(t, mq.QueueBind{Queue: "q", Exchange: "news"})
		advanceTime(2 * time.Second)
		s.wantReady(t, "q", 1)
	})
}
