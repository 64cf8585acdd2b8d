package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
)

func TestConsumersResumeUnderLeaderWithStaleMetadata(t *testing.T) {
	for name, disconnected := range map[string]bool{"connected": false, "connected later": true} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				nextLeader, home, in := h.Nodes[1], h.Nodes[2], brokertest.NewInbox()
				s, catchUp := home.Connect(t), h.Lag(mq.MetadataGroup, nextLeader)
				s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
				s.PublishTo(t, "", "q", "held", -1)
				brokertest.WantBodyNames(t, in, "held")
				if disconnected {
					h.Disconnect(nextLeader, home)
				}
				h.SetLeader(1, nextLeader)
				time.Sleep(2 * shard.ResumeWait)
				if disconnected {
					h.Reconnect(nextLeader, home)
				}
				s.PublishTo(t, "", "q", "later", -1)
				catchUp()
				testwait.For(t, "the next message", func() bool { return len(in.All()) > 1 })
				time.Sleep(2 * shard.ResumeWait)
				brokertest.WantBodyNames(t, in, "held", "later")
				s.MustSettle(t, mq.Ack, in.All()...)
				testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
			})
		})
	}
}

// A message that was settled before the leader knew its queue is not redelivered.
func TestSettlementOfUnknownQueueIsKept(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		nextLeader, s := h.Nodes[1], h.Nodes[2].Connect(t)
		catchUp := h.Lag(mq.MetadataGroup, nextLeader)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.PublishTo(t, "", "q", "m", -1)
		d, ok, err := s.Get(t.Context(), "q", false)
		if !ok || err != nil {
			t.Fatal(ok, err)
		}
		l := h.Groups[1]
		l.Mu.Lock()
		l.ShouldFail = func() bool { return true } // nothing is committed for now
		l.Mu.Unlock()
		resume := nextLeader.Pause()
		h.SetLeader(1, nextLeader)
		s.MustSettle(t, mq.Ack, d)
		resume()
		synctest.Wait()
		catchUp()
		if _, ok, err := h.Nodes[0].Connect(t).Get(t.Context(), "q", false); ok || err != nil {
			t.Errorf("redelivered: %v, %v", ok, err)
		}
		l.Mu.Lock()
		l.ShouldFail = nil
		l.Mu.Unlock()
	})
}

func TestLeaderWithStuckMetadataResigns(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, other, laggingNode := h.Nodes[2].Connect(t), h.Nodes[0].Connect(t), h.Nodes[1]
		s.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		defer h.Lag(mq.MetadataGroup, laggingNode)()
		s.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "new"}, brokertest.NewInbox())
		other.MustConsume(t, mq.ConsumeSpec{Queue: "old"}, in)
		for i, maxDelay := range []time.Duration{shard.BehindMax, 0} { // the second time, the node already knows that its metadata are stuck
			h.SetLeader(1, laggingNode)
			began := time.Now()
			s.PublishTo(t, "", "old", "m", -1)
			testwait.For(t, "delivery", func() bool { return len(in.All()) > i })
			if took := time.Since(began); took > maxDelay+100*time.Millisecond {
				t.Errorf("delivery took too long: %v", took)
			}
		}
	})
}

// An exchange's internal messages are not counted as queue messages, even if the leader learns of the
// exchange late. checkLoad verifies this during cleanup.
func TestInternalQueueNotCountedByStaleLeader(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
		brokertest.SetUpDelayedExchange(t, h)
		h.Nodes[0].Connect(t).PublishWithHeaders(t, "later", "k", "m", brokertest.Args("x-delay", int32(time.Hour.Milliseconds())))
		h.SetLeader(1, h.Nodes[2])
		time.Sleep(2 * shard.ResumeWait)
		catchUp()
	})
}

// A moved message arrives even if no client uses its source queue and the new leader learns of that queue
// late.
func TestMoveContinuesUnderLeaderWithStaleMetadata(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		nextLeader := h.Nodes[2]
		catchUp := h.Lag(mq.MetadataGroup, nextLeader)
		s := h.Nodes[1].Connect(t)
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		s.PublishBacklog(t, "from", 1)
		v := h.Nodes[0].View()
		from := v.Queue("/", "from")
		h.Mu.Lock()
		h.DropFrame = func(from, _ mq.NodeID, frame []byte) bool {
			return from == h.Nodes[0].ID && frame[0] == peer.FrameBatch
		}
		h.Mu.Unlock()
		if _, err := h.Nodes[0].Mover().Begin(&move.Order{Queue: from, To: browse.Destination{Queue: "to"}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.Crash(h.Nodes[0])
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		h.SetLeader(1, nextLeader)
		time.Sleep(2 * shard.ResumeWait)
		catchUp()
		testwait.For(t, "the message to arrive", func() bool { return s.ReadyCount(t, "to") == 1 })
	})
}
