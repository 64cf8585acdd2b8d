package queues

import (
	"testing"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
)

func TestChangedQueues(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	for _, name := range []string{"idle", "busy"} {
		s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
	}
	leader := h.Nodes[0].Shard(1)
	leader.ChangedQueues(100)
	acks := brokertest.NewConfirms()
	s.MustPublish(t, "busy", "a", acks, 1)
	s.MustPublish(t, "busy", "b", acks, 2)
	testwait.For(t, "both confirms", func() bool { return acks.Count() == 2 })
	if d, ok, err := s.Get(t.Context(), "busy", false); err != nil || !ok {
		t.Fatal(ok, err)
	} else {
		s.MustSettle(t, mq.Ack, d)
	}
	var last shard.QueueStats
	testwait.For(t, "the ack to be counted", func() bool {
		for _, q := range leader.ChangedQueues(100) {
			if name := h.Nodes[0].View().QueueByID(q.ID).Name; name != "busy" {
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
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	acks := brokertest.NewConfirms()
	for i, body := range []string{"four", "eight888", "1"} {
		s.MustPublish(t, "q", body, acks, uint64(i+1))
	}
	testwait.For(t, "all confirms", func() bool { return acks.Count() == 3 })
	if _, ok, err := s.Get(t.Context(), "q", false); err != nil || !ok {
		t.Fatal(ok, err)
	}
	leader, v := h.Nodes[0].Shard(1), h.Nodes[0].View()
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
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.TurnTrashOff() // the snapshot must lack the queue
		oldLeader, newLeader := h.Nodes[0], h.Nodes[1]
		h.SetLeader(1, oldLeader)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.PublishBacklog(t, "q", 3)
		id := h.Nodes[0].View().Queue("/", "q").ID
		h.SetLeader(1, newLeader)
		if activeIDs := oldLeader.Shard(1).ActiveQueueIDs(); len(activeIDs) != 1 {
			t.Fatalf("ActiveQueueIDs = %v, want one queue", activeIDs)
		}
		catchUp := h.Lag(1, oldLeader)
		defer catchUp()
		s.MustChange(t, mq.QueueDelete{Name: "q"})
		testwait.For(t, "the group to delete the queue", func() bool { return newLeader.State(t, 1).Queue(id) == nil })
		h.RestoreFromPeer(1, oldLeader, newLeader)
		oldLeader.Sweep()
		if activeIDs := oldLeader.Shard(1).ActiveQueueIDs(); len(activeIDs) != 0 {
			t.Errorf("ActiveQueueIDs = %v after the deletion, want none", activeIDs)
		}
	})
}
