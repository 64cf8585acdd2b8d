package broker

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/internal/budget"
	"warren/internal/testwait"
	"warren/mq"
)

// smallWindowBytes is the flow-control window of a node with a small memory account for deliveries.
const smallWindowBytes = 1 << 20

// limitDeliveries gives all nodes a small memory account for deliveries. The test's sinks reserve nothing
// from it.
func (h *testCluster) limitDeliveries() {
	for _, n := range h.nodes {
		n.peers.Flow.Account = budget.NewAccount(smallWindowBytes)
	}
}

// exhaustDeliveries fills a node's account until release is called.
func (n *testNode) exhaustDeliveries() (release func()) {
	account := n.peers.Flow.Account
	account.Add(account.Limit())
	return func() { account.Release(account.Limit()) }
}

// consumeBacklogs declares queues with a backlog, and consumes each of them into one inbox.
func (s *client) consumeBacklogs(t *testing.T, queues, messages, bytes int) *inbox {
	t.Helper()
	in := newInbox()
	for i := range queues {
		name := fmt.Sprint("backlog", i)
		s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		s.publishRepeated(t, name, messages, strings.Repeat("m", bytes))
		s.mustConsume(t, mq.ConsumeSpec{Queue: name, NoAck: true}, in)
	}
	synctest.Wait()
	return in
}

func TestDeliveriesPauseWithoutMemory(t *testing.T) {
	for name, bytes := range map[string]int{"in frames": 50_000, "lent": 300_000} {
		for home, where := range []string{"on the leader's node", "on another node"} {
			t.Run(name+" "+where, func(t *testing.T) {
				runSimulated(t, func(t *testing.T) {
					const queues, messages = 50, 2
					h := newLendingCluster(t, 2)
					h.limitDeliveries()
					release := h.nodes[home].exhaustDeliveries()
					in := h.nodes[home].open(t).consumeBacklogs(t, queues, messages, bytes)
					sent := len(in.all()) + h.nodes[0].peers.Lent.Count()
					if limit := smallWindowBytes/bytes + 1; sent > limit {
						t.Errorf("%d messages were sent, want at most %d", sent, limit)
					}
					release()
					testwait.For(t, "all deliveries", func() bool { return len(in.all()) == queues*messages })
				})
			})
		}
	}
}

func TestClosedWindowIsFairToQueues(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const queues, messages = 3, 100
		h := newCluster(t, 2, 1)
		h.limitDeliveries()
		s, release := h.nodes[1].open(t), h.nodes[1].exhaustDeliveries()
		in := s.consumeBacklogs(t, queues, messages, 20_000)
		s.mustDeclare(t, durableQueue)
		s.publishRepeated(t, "q", 1, "last to wait")
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		synctest.Wait()
		before := len(in.all())
		release()
		testwait.For(t, "all deliveries", func() bool { return len(in.all()) == queues*messages+1 })
		for i, d := range in.all()[before:] {
			if limit := 4 * queues; d.Consumer == id && i > limit { // each queue sends four of these messages per turn
				t.Errorf("the short queue waited for %d deliveries, want at most %d", i, limit)
			}
		}
	})
}

func TestClosedWindowDoesNotDelayConsumersOnOtherNodes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.limitDeliveries()
		defer h.nodes[1].exhaustDeliveries()()
		throttled, other, in := h.nodes[1].open(t), h.nodes[0].open(t), newInbox()
		throttled.consumeBacklogs(t, 1, 30, 50_000)
		other.mustDeclare(t, durableQueue)
		throttled.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		other.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		other.publishRepeated(t, "q", 10, "m")
		testwait.For(t, "all messages at the other consumer", func() bool { return len(in.all()) == 10 })
	})
}

func TestClosedWindowDropsNoDeliverableMessage(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		h.limitDeliveries()
		s, in, release := h.nodes[0].open(t), newInbox(), h.nodes[0].exhaustDeliveries()
		s.consumeBacklogs(t, 1, 30, 50_000)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(1))})
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		s.publishRepeated(t, "q", 10, "m")
		release()
		testwait.For(t, "all deliveries", func() bool { return len(in.all()) == 10 })
	})
}

func TestOlderNodeKeepsWindowOpen(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.limitDeliveries()
		defer h.nodes[1].exhaustDeliveries()()
		h.mu.Lock()
		h.alterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
			if kind := len(frame) - 2; frame[0] == peer.FrameCall && frame[kind] == peer.CallWindow && frame[kind+1] == 0 {
				frame[kind] = 0xff // a request kind that no build knows
			}
			return frame
		}
		h.mu.Unlock()
		in := h.nodes[1].open(t).consumeBacklogs(t, 1, 100, 50_000)
		testwait.For(t, "all deliveries", func() bool { return len(in.all()) == 100 })
	})
}

func TestLinkCreditShrinksWhileOutputIsSpooled(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.limitDeliveries()
		h.nodes[1].peers.Flow.SpooledBytes = func() int64 { return 1 << 30 }
		s := h.nodes[1].open(t)
		s.consumeBacklogs(t, 1, 30, 50_000) // the leader learns of the spooling from a response
		s.mustDeclare(t, durableQueue)
		s.publishRepeated(t, "q", 100, strings.Repeat("m", 50_000))
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		synctest.Wait()
		if got, want := len(in.all()), 6; got != want {
			t.Errorf("%d messages of 50 kB are unread, want %d", got, want)
		}
		for done := 0; done < 100; synctest.Wait() {
			if newDone := s.returnCredit(in, done, 1); newDone > done {
				done = newDone
			} else {
				t.Fatalf("deliveries stopped after %d", done)
			}
		}
	})
}

func TestConsumersOnProbationUseTheirTurns(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		const messages = 60
		h.limitDeliveries()
		s, in, queues := h.nodes[1].open(t), newInbox(), []string{"a", "b", "c"}
		for _, q := range queues {
			s.mustDeclare(t, mq.QueueDeclare{Name: q, Durable: true, Args: args("x-consumer-timeout", int32(60_000))})
			s.mustConsume(t, mq.ConsumeSpec{Queue: q}, in)
			s.publishRepeated(t, q, 1, "forgotten")
		}
		advanceTime(65 * time.Second)
		release := h.nodes[1].exhaustDeliveries()
		for _, q := range queues {
			s.publishRepeated(t, q, messages, strings.Repeat("m", 20_000))
		}
		release()
		testwait.For(t, "all deliveries", func() bool { return len(in.all()) == len(queues)*(messages+1) })
	})
}

// After a get, a queue with a rate limit serves its consumers first, even if it has none.
func TestGetsUseTheirTurns(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		h.limitDeliveries()
		s, queues := h.nodes[1].open(t), []string{"a", "b", "c"}
		get := func(q string) {
			_, found, err := s.Get(t.Context(), q, true)
			if !found {
				t.Errorf("got no message from %s: %v", q, err)
			}
		}
		for _, q := range queues {
			s.mustDeclare(t, mq.QueueDeclare{Name: q, Durable: true, Args: args("x-max-delivery-rate", int32(1000))})
			s.publishRepeated(t, q, 2, "m")
			get(q)
		}
		release := h.nodes[1].exhaustDeliveries()
		s.consumeBacklogs(t, 1, 100, 20_000)
		var gets sync.WaitGroup
		for _, q := range queues {
			gets.Go(func() { get(q) })
		}
		advanceTime(time.Second)
		release()
		gets.Wait()
	})
}
