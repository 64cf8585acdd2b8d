package transfer

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// logOlderMove ends the term of the first node with the entry by which an older build began to move the first count
// messages of a queue. The next leader finds it in the log.
func logOlderMove(h *brokertest.Cluster, from *meta.Queue, to string, count int) {
	const partMove = 0x2B
	destination := browse.Destination{Queue: to}
	payload := fields.AppendBytes(fields.AppendUint(nil, uint64(from.ID)), fields.Encode(nil, destination.Layout))
	for range count {
		payload = fields.AppendUint(payload, 1) // the distance from the previous seq
	}

	synctest.Wait()
	h.Nodes[0].Shard(from.Group).Follow()

	log := h.Groups[from.Group]
	log.Mu.Lock()
	defer log.Mu.Unlock()
	entry := fields.AppendBytes(append(queue.AppendEntry(nil, log.Term, 0), partMove), payload)
	log.Entries = append(log.Entries, peer.LogEntry{Index: uint64(len(log.Entries) + 1), Term: log.Term, Data: entry})
}

func TestOlderMoveArrivesOnceAcrossLeaders(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		s := h.Nodes[2].Connect(t)
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		from := h.Nodes[2].View().Queue("/", "from")
		s.PublishBacklog(t, "from", 5)
		logOlderMove(h, from, "to", 3)

		// The first leader sends the messages, but cannot remove them.
		log := h.Groups[from.Group]
		log.Mu.Lock()
		log.ShouldFail = func() bool { return log.Leader == h.Nodes[1].ID }
		log.Mu.Unlock()
		h.SetLeader(from.Group, h.Nodes[1])
		testwait.For(t, "the messages to arrive", func() bool { return s.ReadyCount(t, "to") == 3 })

		h.SetLeader(from.Group, h.Nodes[2])
		testwait.For(t, "their removal", func() bool { return h.Nodes[2].State(t, from.Group).Queue(from.ID).Count() == 2 })
		if moved, left := s.ReadyCount(t, "to"), s.ReadyCount(t, "from"); moved != 3 || left != 2 {
			t.Errorf("%d messages moved and %d left, want 3 and 2", moved, left)
		}
	})
}

func TestOlderMoveWithoutDestinationIsCancelled(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		s := h.Nodes[2].Connect(t)
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		from := h.Nodes[2].View().Queue("/", "from")
		s.PublishBacklog(t, "from", 5)
		logOlderMove(h, from, "deleted", 3)

		h.SetLeader(from.Group, h.Nodes[1])
		testwait.For(t, "the cancellation", func() bool { return !h.Nodes[1].State(t, from.Group).HasMoves(from.ID) })
		if n := s.ReadyCount(t, "from"); n != 5 {
			t.Errorf("%d messages are ready, want 5", n)
		}
	})
}

func TestOlderMoveToItsOwnQueueIsNoDuplicateOfItself(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		s := h.Nodes[2].Connect(t)
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-deduplication", true)})
		q := h.Nodes[2].View().Queue("/", "q")
		s.PublishWithHeaders(t, "", "q", "job", brokertest.Args("x-deduplication-header", "k"))
		logOlderMove(h, q, "q", 1)

		h.SetLeader(q.Group, h.Nodes[1])
		brokertest.AdvanceTime(time.Second)
		if h.Nodes[1].State(t, q.Group).HasMoves(q.ID) {
			t.Fatal("the move has not ended")
		}
		if n := s.ReadyCount(t, "q"); n != 1 {
			t.Errorf("%d messages are ready, want 1", n)
		}
	})
}
