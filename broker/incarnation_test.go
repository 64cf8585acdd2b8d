package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// endIncarnation ends a node's incarnation and starts a new one after a delay, as the node itself would.
func (h *testCluster) endIncarnation(t *testing.T, n *testNode, after time.Duration) {
	t.Helper()
	_, incarnation := n.Broker.peers.Incarnation()
	if _, err := h.nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(after, func() {
		if err := n.BeginIncarnation(context.Background(), string(n.id), "addr"); err != nil {
			t.Error(err)
		}
	})
}

// A request made while its node has no incarnation is served in the next one.
func TestRequestsSurviveIncarnationChange(t *testing.T) {
	for _, c := range []struct {
		name    string
		request func(ctx context.Context, s *client) error
	}{
		{"get", func(ctx context.Context, s *client) error {
			_, ok, err := s.Get(ctx, "q", false)
			if err == nil && !ok {
				t.Error("no message")
			}
			return err
		}},
		{"consume", func(ctx context.Context, s *client) error {
			_, err := s.Consume(ctx, mq.ConsumeSpec{Queue: "q"}, newInbox())
			return err
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 2, 1)
				s := h.nodes[1].open(t)
				s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
				s.publishTo(t, "", "q", "m", -1)
				h.endIncarnation(t, h.nodes[1], time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				if err := c.request(ctx, s); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// simulateRestart disconnects a node from a leader and reconnects it without an incarnation, like a node that
// has just started. It then begins a new incarnation.
func (h *testCluster) simulateRestart(t *testing.T, n, leader *testNode) {
	t.Helper()
	h.disconnect(leader, n)
	n.Broker.peers.BeginIncarnation(0, 0)
	h.reconnect(leader, n)
	testwait.For(t, "the node to know its leader", func() bool { _, _, known := n.Leader(1); return known })
	if err := n.BeginIncarnation(t.Context(), string(n.id), "addr"); err != nil {
		t.Fatal(err)
	}
	n.drainInbox()
	leader.drainInbox()
}

// The rejected message is in transit to a transient queue on a paused node.
func TestWithdrawnMessageNotRequeuedOnNodeStart(t *testing.T) {
	h := newCluster(t, 3, 1)
	h.awaitLeaders(t)
	h.nodes[2].open(t).mustDeclare(t, mq.QueueDeclare{Name: "dead"})
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	s.publishTo(t, "", "q", "m", -1)
	d := s.mustGet(t, "q")
	resume := h.nodes[2].pause()
	defer resume()
	s.settle(t, mq.Discard, d)
	h.simulateRestart(t, h.nodes[1], h.nodes[0])
	if d, ok, err := s.Get(t.Context(), "q", false); ok || err != nil {
		t.Errorf("Get = %+v, %v; want no message", d, err)
	}
}

// A node can lead as soon as it has started, before it has an incarnation.
func TestDeadLetterOrderWithoutIncarnation(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 2)
		h.awaitLeaders(t)
		h.setLeader(1, h.nodes[0])
		h.setLeader(2, h.nodes[1])
		s := h.nodes[1].open(t)
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "short", Durable: true, Args: args("x-message-ttl", int64(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		if v := s.node.View(); v.Queue("/", "short").Group != 1 || v.Queue("/", "dead").Group != 2 {
			t.Fatal("the queues are not in groups 1 and 2")
		}
		h.nodes[0].Broker.peers.BeginIncarnation(0, 0)
		s.publishTo(t, "", "short", "first", -1)
		<-time.After(100 * time.Millisecond)
		if err := h.nodes[0].BeginIncarnation(t.Context(), string(h.nodes[0].id), "addr"); err != nil {
			t.Fatal(err)
		}
		s.publishTo(t, "", "short", "second", -1)
		testwait.For(t, "both dead letters", func() bool { return s.readyCount(t, "dead") == 2 })
		if got := s.getAll(t, "dead"); got[0] != "first" {
			t.Errorf("dead letters = %q, want the message named first at the head", got)
		}
	})
}

// Deliveries to an ended incarnation would be requeued when the node's next incarnation begins, without its
// clients knowing.
func TestNoDeliveryToEndedIncarnation(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		leader, home := h.nodes[0], h.nodes[1]
		s, in := home.open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.disconnect(leader, home)
		h.endIncarnation(t, home, time.Second)
		h.reconnect(leader, home)
		leader.open(t).publishTo(t, "", "q", "m", -1)
		<-time.After(500 * time.Millisecond)
		if got := in.all(); len(got) > 0 {
			t.Errorf("got %q, want no delivery", got[0].Content.Body())
		}
		testwait.For(t, "the delivery in the next incarnation", func() bool { return len(in.all()) == 1 && !in.all()[0].Redelivered })
	})
}

// partitionAndHeal isolates two of five nodes until their incarnations have ended, and then reconnects them.
// One of the two leads a queue and the other consumes from it. otherInbox belongs to a consumer on the
// majority side, which receives any redelivery.
func partitionAndHeal(t *testing.T, q mq.QueueDeclare, afterHeal func(h *testCluster, catchUp func())) (h *testCluster, otherInbox *inbox) {
	h = newCluster(t, 5, 1)
	a, d, e := h.nodes[0], h.nodes[3], h.nodes[4]
	h.setLeader(1, d)
	s := e.open(t)
	in := newInbox()
	otherInbox = newInbox()
	s.mustDeclare(t, q)
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.publishTo(t, "", "q", "m", -1)
	testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
	if !q.AutoDelete {
		a.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
	}
	for _, n := range []*testNode{d, e} {
		go func() { // a running node does the same when it loses its incarnation
			select {
			case <-n.IncarnationLost():
				if err := n.BeginIncarnation(context.Background(), string(n.id), "addr"); err != nil {
					t.Error(err)
				}
			case <-t.Context().Done():
			}
		}()
	}
	catchUpD, catchUpE := h.lag(mq.MetadataGroup, d), h.lag(mq.MetadataGroup, e)
	for _, n := range h.nodes[:3] {
		h.disconnect(n, d)
		h.disconnect(n, e)
	}
	<-time.After(11 * time.Second)
	_, incarnationD := d.Broker.peers.Incarnation()
	_, incarnationE := e.Broker.peers.Incarnation()
	if _, err := a.Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnationD}, meta.IncarnationEnd{Incarnation: incarnationE}); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.nodes[:3] {
		h.reconnect(n, d)
		h.reconnect(n, e)
	}
	for range 3 {
		d.drainInbox()
		a.drainInbox()
	}
	afterHeal(h, func() { catchUpE(); catchUpD() })
	<-time.After(time.Second)
	return h, otherInbox
}

// The majority has ended the incarnations of both nodes, which stayed connected to each other.
func TestMinorityKeepsUnackedAfterHeal(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, otherInbox := partitionAndHeal(t, durableQueue, func(_ *testCluster, catchUp func()) { catchUp() })
		if got := otherInbox.all(); len(got) > 0 {
			t.Errorf("%q was redelivered, although its consumer stayed connected to its leader", got[0].Content.Body())
		}
	})
}

func TestAutoDeleteQueueKeptForMinorityConsumer(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, _ := partitionAndHeal(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}, func(_ *testCluster, catchUp func()) { catchUp() })
		if h.nodes[0].View().Queue("/", "q") == nil {
			t.Error("the queue was deleted, although its consumer stayed connected to its leader")
		}
	})
}

func TestNewLeaderWaitsForNextIncarnation(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, otherInbox := partitionAndHeal(t, durableQueue, func(h *testCluster, catchUp func()) {
			h.setLeader(1, h.nodes[2])
			for range 3 {
				for _, n := range h.nodes {
					n.drainInbox()
				}
			}
			catchUp()
		})
		if got := otherInbox.all(); len(got) > 0 {
			t.Errorf("%q was redelivered", got[0].Content.Body())
		}
	})
}

func TestLeaderDoesNotWaitForRemovedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.awaitLeaders(t)
		leader, removed := h.nodes[0], h.nodes[2]
		s := leader.open(t)
		s.mustDeclare(t, durableQueue)
		removed.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		if _, err := leader.Propose(t.Context(), meta.NodeRemove{ID: removed.id}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.disconnect(leader, removed)
		leader.mu.Lock()
		leader.disconnectedAt[removed.id] = time.Now().Add(time.Hour) // the cluster forgets the lane of a removed node
		leader.mu.Unlock()
		start := time.Now()
		s.mustChange(t, mq.QueueDelete{Name: "q", IfUnused: true})
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the deletion took %v", took)
		}
	})
}

// A node's batches keep the incarnation in which its outbox was created.
func TestAckLostWithNodeIsRedelivered(t *testing.T) {
	for _, incarnations := range []int{1, 2} {
		t.Run(string(rune('0'+incarnations)), func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				home, nextLeader := h.nodes[1], h.nodes[2]
				s, in := home.open(t), newInbox()
				s.mustDeclare(t, durableQueue)
				s.publishTo(t, "", "q", "m", -1)
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
				if incarnations == 2 {
					h.endIncarnation(t, home, 10*time.Millisecond)
					<-time.After(time.Second)
				}
				h.removeLeader(1)
				s.settle(t, mq.Ack, in.all()[0])
				l := h.groups[1]
				l.mu.Lock()
				l.shouldFail = func() bool { return true }
				l.mu.Unlock()
				h.setLeader(1, nextLeader)
				<-time.After(100 * time.Millisecond)
				h.crash(home)
				if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
					t.Fatal(err)
				}
				l.mu.Lock()
				l.shouldFail = nil
				l.mu.Unlock()
				<-time.After(time.Minute)
				if _, ok, err := nextLeader.open(t).Get(t.Context(), "q", true); !ok || err != nil {
					t.Errorf("no redelivery within a minute: %v, %v; count %d, stat %+v", ok, err, nextLeader.state(t, 1).Queue(nextLeader.View().Queue("/", "q").ID).Count(), nextLeader.Shard(1).Stat(nextLeader.View().Queue("/", "q").ID))
				}
			})
		})
	}
}
