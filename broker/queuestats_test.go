package broker

import (
	"testing"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// checkLoad verifies at the end of a test that each leader's totals match its queues. The totals are updated
// incrementally, so every test exercises them.
func (h *testCluster) checkLoad(t *testing.T) {
	t.Helper()
	for _, n := range h.nodes {
		if n.isCrashed() {
			continue
		}
		for _, s := range n.allShards() {
			testwait.For(t, "the totals to match the queues", func() bool {
				v := n.View()
				queues, depth, _ := s.Load(v)
				if _, leads := s.Leading(); !leads {
					return true
				}
				wantQueues, want, vhostSum := uint64(0), shard.Depth{}, shard.Depth{}
				for q := range v.QueuesOf(s.Group()) {
					if q.Role == meta.ClientQueue {
						st := s.Stat(q.ID)
						wantQueues++
						want.Add(shard.Depth{Ready: st.Ready, Unacked: st.Unacked})
					}
				}
				s.VHostDepths(func(_ string, delta shard.Depth) { vhostSum.Add(delta) })
				return queues == wantQueues && depth == want && vhostSum == want
			})
		}
	}
}

func TestChangedQueues(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	for _, name := range []string{"idle", "busy"} {
		s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
	}
	leader := h.nodes[0].Shard(1)
	leader.ChangedQueues(100)
	acks := newConfirms()
	s.mustPublish(t, "busy", "a", acks, 1)
	s.mustPublish(t, "busy", "b", acks, 2)
	testwait.For(t, "both confirms", func() bool { return acks.count() == 2 })
	if d, ok, err := s.Get(t.Context(), "busy", false); err != nil || !ok {
		t.Fatal(ok, err)
	} else {
		s.settle(t, mq.Ack, d)
	}
	var last shard.QueueStats
	testwait.For(t, "the ack to be counted", func() bool {
		for _, q := range leader.ChangedQueues(100) {
			if name := h.nodes[0].View().QueueByID(q.ID).Name; name != "busy" {
				t.Fatalf("ChangedQueues returned the idle queue %q", name)
			}
			last = q
		}
		return last.Ready+last.Unacked == 1
	})
	if want := (mq.MessageStats{Publish: 2, Get: 1, Ack: 1}); last.Messages != want {
		t.Fatalf("got %+v, want %+v", last.Messages, want)
	}
	if changed := leader.ChangedQueues(100); len(changed) != 0 {
		t.Fatalf("second ChangedQueues = %+v, want none", changed)
	}
}

// Only bodies count, and unacknowledged messages are counted separately.
func TestQueueBytes(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	acks := newConfirms()
	for i, body := range []string{"four", "eight888", "1"} {
		s.mustPublish(t, "q", body, acks, uint64(i+1))
	}
	testwait.For(t, "all confirms", func() bool { return acks.count() == 3 })
	if _, ok, err := s.Get(t.Context(), "q", false); err != nil || !ok {
		t.Fatal(ok, err)
	}
	leader, v := h.nodes[0].Shard(1), h.nodes[0].View()
	got := leader.QueueStats([]mq.QueueID{v.Queue("/", "q").ID})[0].Bytes
	if want := (shard.QueueBytes{Ready: 9, Unacked: 4, InMemory: 13, MessagesInMemory: 3, UnackedInMemory: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for _, when := range []string{"before", "after"} {
		if got := leader.UnackedBytes(); got != 4 {
			t.Errorf("%d bytes are unacknowledged %s a sample, want 4", got, when)
		}
		leader.ChangedQueues(100)
	}
	if _, _, bytes := leader.Load(v); bytes != 13 {
		t.Errorf("%d bytes in all queues, want 13", bytes)
	}
}

// A queue's counters are dropped even if the node learns of the deletion only from a snapshot.
func TestDeletedQueueCountersDropped(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		oldLeader, newLeader := h.nodes[0], h.nodes[1]
		h.setLeader(1, oldLeader)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishBacklog(t, "q", 3)
		id := h.nodes[0].View().Queue("/", "q").ID
		h.setLeader(1, newLeader)
		if activeIDs := oldLeader.Shard(1).ActiveQueueIDs(); len(activeIDs) != 1 {
			t.Fatalf("ActiveQueueIDs = %v, want one queue", activeIDs)
		}
		catchUp := h.lag(1, oldLeader)
		defer catchUp()
		s.mustChange(t, mq.QueueDelete{Name: "q"})
		testwait.For(t, "the group to delete the queue", func() bool { return newLeader.state(t, 1).Queue(id) == nil })
		h.restoreFromPeer(1, oldLeader, newLeader)
		oldLeader.Sweep()
		if activeIDs := oldLeader.Shard(1).ActiveQueueIDs(); len(activeIDs) != 0 {
			t.Errorf("ActiveQueueIDs = %v after the deletion, want none", activeIDs)
		}
	})
}
