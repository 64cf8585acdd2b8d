package delivery

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

// exhaustDeliveries fills a node's account until release is called.
func exhaustDeliveries(n *brokertest.Node) (release func()) {
	account := n.Parts().Peers.Flow.Account
	account.Add(account.Limit())
	return func() { account.Release(account.Limit()) }
}

// consumeBacklogs declares queues with a backlog, and consumes each of them into one inbox.
func consumeBacklogs(t *testing.T, s *brokertest.Client, queues, messages, bytes int) *brokertest.Inbox {
	t.Helper()
	in := brokertest.NewInbox()
	for i := range queues {
		name := fmt.Sprint("backlog", i)
		s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		publishRepeated(t, s, name, messages, strings.Repeat("m", bytes))
		s.MustConsume(t, mq.ConsumeSpec{Queue: name, NoAck: true}, in)
	}
	synctest.Wait()
	return in
}

func TestDeliveriesPauseWithoutMemory(t *testing.T) {
	for name, bytes := range map[string]int{"in frames": 50_000, "lent": 300_000} {
		for home, where := range []string{"on the leader's node", "on another node"} {
			t.Run(name+" "+where, func(t *testing.T) {
				brokertest.RunSimulated(t, func(t *testing.T) {
					const queues, messages = 50, 2
					h := newLendingCluster(t, 2)
					h.LimitDeliveries()
					release := exhaustDeliveries(h.Nodes[home])
					in := consumeBacklogs(t, h.Nodes[home].Connect(t), queues, messages, bytes)
					sent := len(in.All()) + h.Nodes[0].Parts().Peers.Lent.Count()
					if limit := brokertest.SmallWindowBytes/bytes + 1; sent > limit {
						t.Errorf("%d messages were sent, want at most %d", sent, limit)
					}
					release()
					testwait.For(t, "all deliveries", func() bool { return len(in.All()) == queues*messages })
				})
			})
		}
	}
}

func TestClosedWindowIsFairToQueues(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const queues, messages = 3, 100
		h := brokertest.NewCluster(t, 2, 1)
		h.LimitDeliveries()
		s, release := h.Nodes[1].Connect(t), exhaustDeliveries(h.Nodes[1])
		in := consumeBacklogs(t, s, queues, messages, 20_000)
		s.MustDeclare(t, brokertest.DurableQueue)
		publishRepeated(t, s, "q", 1, "last to wait")
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		synctest.Wait()
		before := len(in.All())
		release()
		testwait.For(t, "all deliveries", func() bool { return len(in.All()) == queues*messages+1 })
		for i, d := range in.All()[before:] {
			if limit := 4 * queues; d.Consumer == id && i > limit { // each queue sends four of these messages per turn
				t.Errorf("the short queue waited for %d deliveries, want at most %d", i, limit)
			}
		}
	})
}

func TestClosedWindowDoesNotDelayConsumersOnOtherNodes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		h.LimitDeliveries()
		defer exhaustDeliveries(h.Nodes[1])()
		throttled, other, in := h.Nodes[1].Connect(t), h.Nodes[0].Connect(t), brokertest.NewInbox()
		consumeBacklogs(t, throttled, 1, 30, 50_000)
		other.MustDeclare(t, brokertest.DurableQueue)
		throttled.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		other.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		publishRepeated(t, other, "q", 10, "m")
		testwait.For(t, "all messages at the other consumer", func() bool { return len(in.All()) == 10 })
	})
}

func TestClosedWindowDropsNoDeliverableMessage(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		h.LimitDeliveries()
		s, in, release := h.Nodes[0].Connect(t), brokertest.NewInbox(), exhaustDeliveries(h.Nodes[0])
		consumeBacklogs(t, s, 1, 30, 50_000)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(1))})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		publishRepeated(t, s, "q", 10, "m")
		release()
		testwait.For(t, "all deliveries", func() bool { return len(in.All()) == 10 })
	})
}

func TestOlderNodeKeepsWindowOpen(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		h.LimitDeliveries()
		defer exhaustDeliveries(h.Nodes[1])()
		h.Mu.Lock()
		h.AlterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
			if kind := len(frame) - 2; frame[0] == peer.FrameCall && frame[kind] == peer.CallWindow.Number() && frame[kind+1] == 0 {
				frame[kind] = 0xff // a request kind that no build knows
			}
			return frame
		}
		h.Mu.Unlock()
		in := consumeBacklogs(t, h.Nodes[1].Connect(t), 1, 100, 50_000)
		testwait.For(t, "all deliveries", func() bool { return len(in.All()) == 100 })
	})
}

func TestLinkCreditShrinksWhileOutputIsSpooled(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		h.LimitDeliveries()
		h.Nodes[1].Parts().Peers.Flow.SpooledBytes = func() int64 { return 1 << 30 }
		s := h.Nodes[1].Connect(t)
		consumeBacklogs(t, s, 1, 30, 50_000) // the leader learns of the spooling from a response
		s.MustDeclare(t, brokertest.DurableQueue)
		publishRepeated(t, s, "q", 100, strings.Repeat("m", 50_000))
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		synctest.Wait()
		if got, want := len(in.All()), 6; got != want {
			t.Errorf("%d messages of 50 kB are unread, want %d", got, want)
		}
		for done := 0; done < 100; synctest.Wait() {
			if newDone := s.ReturnCredit(in, done, 1); newDone > done {
				done = newDone
			} else {
				t.Fatalf("deliveries stopped after %d", done)
			}
		}
	})
}

func TestConsumersOnProbationUseTheirTurns(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		const messages = 60
		h.LimitDeliveries()
		s, in, queues := h.Nodes[1].Connect(t), brokertest.NewInbox(), []string{"a", "b", "c"}
		var ids []mq.ConsumerID
		for _, q := range queues {
			s.MustDeclare(t, mq.QueueDeclare{Name: q, Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(60_000))})
			ids = append(ids, s.MustConsume(t, mq.ConsumeSpec{Queue: q, Prefetch: messages + 1}, writingInbox{in}))
			publishRepeated(t, s, q, 1, "forgotten")
		}
		brokertest.AdvanceTime(65 * time.Second)

		// They respond, so that they get more than one message at a time.
		if err := s.Settle(t.Context(), mq.Settlement{Verdict: mq.Ack, Revoked: ids}); err != nil {
			t.Fatal(err)
		}
		release := exhaustDeliveries(h.Nodes[1])
		for _, q := range queues {
			publishRepeated(t, s, q, messages, strings.Repeat("m", 20_000))
		}
		release()
		testwait.For(t, "all deliveries", func() bool { return len(in.All()) == len(queues)*(messages+1) })
	})
}

// After a get, a queue with a rate limit serves its consumers first, even if it has none.
func TestGetsUseTheirTurns(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		h.LimitDeliveries()
		s, queues := h.Nodes[1].Connect(t), []string{"a", "b", "c"}
		get := func(q string) {
			_, found, err := s.Get(t.Context(), q, true)
			if !found {
				t.Errorf("got no message from %s: %v", q, err)
			}
		}
		for _, q := range queues {
			s.MustDeclare(t, mq.QueueDeclare{Name: q, Durable: true, Args: brokertest.Args("x-max-delivery-rate", int32(1000))})
			publishRepeated(t, s, q, 2, "m")
			get(q)
		}
		release := exhaustDeliveries(h.Nodes[1])
		consumeBacklogs(t, s, 1, 100, 20_000)
		var gets sync.WaitGroup
		for _, q := range queues {
			gets.Go(func() { get(q) })
		}
		brokertest.AdvanceTime(time.Second)
		release()
		gets.Wait()
	})
}
