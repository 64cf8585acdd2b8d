package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
)

func TestConsumersResumeUnderLeaderWithStaleMetadata(t *testing.T) {
	for name, disconnected := range map[string]bool{"connected": false, "connected later": true} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				nextLeader, home, in := h.nodes[1], h.nodes[2], newInbox()
				s, catchUp := home.open(t), h.lag(mq.MetadataGroup, nextLeader)
				s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
				s.publishTo(t, "", "q", "held", -1)
				wantBodyNames(t, in, "held")
				if disconnected {
					h.disconnect(nextLeader, home)
				}
				h.setLeader(1, nextLeader)
				time.Sleep(2 * shard.ResumeWait)
				if disconnected {
					h.reconnect(nextLeader, home)
				}
				s.publishTo(t, "", "q", "later", -1)
				catchUp()
				testwait.For(t, "the next message", func() bool { return len(in.all()) > 1 })
				time.Sleep(2 * shard.ResumeWait)
				wantBodyNames(t, in, "held", "later")
				s.settle(t, mq.Ack, in.all()...)
				testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
			})
		})
	}
}

// A message that was settled before the leader knew its queue is not redelivered.
func TestSettlementOfUnknownQueueIsKept(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		nextLeader, s := h.nodes[1], h.nodes[2].open(t)
		catchUp := h.lag(mq.MetadataGroup, nextLeader)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishTo(t, "", "q", "m", -1)
		d, ok, err := s.Get(t.Context(), "q", false)
		if !ok || err != nil {
			t.Fatal(ok, err)
		}
		l := h.groups[1]
		l.mu.Lock()
		l.shouldFail = func() bool { return true } // nothing is committed for now
		l.mu.Unlock()
		resume := nextLeader.pause()
		h.setLeader(1, nextLeader)
		s.settle(t, mq.Ack, d)
		resume()
		synctest.Wait()
		catchUp()
		if _, ok, err := h.nodes[0].open(t).Get(t.Context(), "q", false); ok || err != nil {
			t.Errorf("redelivered: %v, %v", ok, err)
		}
		l.mu.Lock()
		l.shouldFail = nil
		l.mu.Unlock()
	})
}

func TestLeaderWithStuckMetadataResigns(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, other, laggingNode := h.nodes[2].open(t), h.nodes[0].open(t), h.nodes[1]
		s.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		defer h.lag(mq.MetadataGroup, laggingNode)()
		s.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "new"}, newInbox())
		other.mustConsume(t, mq.ConsumeSpec{Queue: "old"}, in)
		for i, maxDelay := range []time.Duration{shard.BehindMax, 0} { // the second time, the node already knows that its metadata are stuck
			h.setLeader(1, laggingNode)
			began := time.Now()
			s.publishTo(t, "", "old", "m", -1)
			testwait.For(t, "delivery", func() bool { return len(in.all()) > i })
			if took := time.Since(began); took > maxDelay+100*time.Millisecond {
				t.Errorf("delivery took too long: %v", took)
			}
		}
	})
}

// An exchange's internal messages are not counted as queue messages, even if the leader learns of the
// exchange late. checkLoad verifies this during cleanup.
func TestInternalQueueNotCountedByStaleLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
		setUpDelayedExchange(t, h)
		h.nodes[0].open(t).publishWithHeaders(t, "later", "k", "m", args("x-delay", int32(time.Hour.Milliseconds())))
		h.setLeader(1, h.nodes[2])
		time.Sleep(2 * shard.ResumeWait)
		catchUp()
	})
}

// A moved message arrives even if no client uses its source queue and the new leader learns of that queue
// late.
func TestMoveContinuesUnderLeaderWithStaleMetadata(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2).withNewestLevel(t)
		h.awaitLeaders(t)
		nextLeader := h.nodes[2]
		catchUp := h.lag(mq.MetadataGroup, nextLeader)
		s := h.nodes[1].open(t)
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		s.publishBacklog(t, "from", 1)
		v := h.nodes[0].View()
		from := v.Queue("/", "from")
		h.mu.Lock()
		h.dropFrame = func(from, _ mq.NodeID, frame []byte) bool {
			return from == h.nodes[0].id && frame[0] == peer.FrameBatch
		}
		h.mu.Unlock()
		if _, err := h.nodes[0].Mover().Begin(&move.Order{Queue: from, To: browse.Destination{Queue: "to"}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.crash(h.nodes[0])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		h.setLeader(1, nextLeader)
		time.Sleep(2 * shard.ResumeWait)
		catchUp()
		testwait.For(t, "the message to arrive", func() bool { return s.readyCount(t, "to") == 1 })
	})
}
