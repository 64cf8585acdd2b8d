package replication

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// A request made while its node has no incarnation is served in the next one.
func TestRequestsSurviveIncarnationChange(t *testing.T) {
	for _, c := range []struct {
		name    string
		request func(ctx context.Context, s *brokertest.Client) error
	}{
		{"get", func(ctx context.Context, s *brokertest.Client) error {
			_, ok, err := s.Get(ctx, "q", false)
			if err == nil && !ok {
				t.Error("no message")
			}
			return err
		}},
		{"consume", func(ctx context.Context, s *brokertest.Client) error {
			_, err := s.Consume(ctx, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
			return err
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 2, 1)
				s := h.Nodes[1].Connect(t)
				s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
				s.PublishTo(t, "", "q", "m", -1)
				h.EndIncarnation(t, h.Nodes[1], time.Second)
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
func simulateRestart(t *testing.T, h *brokertest.Cluster, n, leader *brokertest.Node) {
	t.Helper()
	h.Disconnect(leader, n)
	n.Parts().Peers.BeginIncarnation(0, 0)
	h.Reconnect(leader, n)
	testwait.For(t, "the node to know its leader", func() bool { _, _, known := n.Leader(1); return known })
	if err := n.BeginIncarnation(t.Context(), string(n.ID), "addr"); err != nil {
		t.Fatal(err)
	}
	n.DrainInbox()
	leader.DrainInbox()
}

// The rejected message is in transit to a transient queue on a paused node.
func TestWithdrawnMessageNotRequeuedOnNodeStart(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	h.AwaitLeaders(t)
	h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "dead"})
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	s.PublishTo(t, "", "q", "m", -1)
	d := s.MustGet(t, "q")
	resume := h.Nodes[2].Pause()
	defer resume()
	s.MustSettle(t, mq.Discard, d)
	simulateRestart(t, h, h.Nodes[1], h.Nodes[0])
	if d, ok, err := s.Get(t.Context(), "q", false); ok || err != nil {
		t.Errorf("Get = %+v, %v; want no message", d, err)
	}
}

// A node can lead as soon as it has started, before it has an incarnation.
func TestDeadLetterOrderWithoutIncarnation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 2)
		h.AwaitLeaders(t)
		h.SetLeader(1, h.Nodes[0])
		h.SetLeader(2, h.Nodes[1])
		s := h.Nodes[1].Connect(t)
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "short", Durable: true, Args: brokertest.Args("x-message-ttl", int64(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		if v := s.Node.View(); v.Queue("/", "short").Group != 1 || v.Queue("/", "dead").Group != 2 {
			t.Fatal("the queues are not in groups 1 and 2")
		}
		h.Nodes[0].Parts().Peers.BeginIncarnation(0, 0)
		s.PublishTo(t, "", "short", "first", -1)
		<-time.After(100 * time.Millisecond)
		if err := h.Nodes[0].BeginIncarnation(t.Context(), string(h.Nodes[0].ID), "addr"); err != nil {
			t.Fatal(err)
		}
		s.PublishTo(t, "", "short", "second", -1)
		testwait.For(t, "both dead letters", func() bool { return s.ReadyCount(t, "dead") == 2 })
		if got := s.GetAll(t, "dead"); got[0] != "first" {
			t.Errorf("dead letters = %q, want the message named first at the head", got)
		}
	})
}

// Deliveries to an ended incarnation would be requeued when the node's next incarnation begins, without its
// clients knowing.
func TestNoDeliveryToEndedIncarnation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		leader, home := h.Nodes[0], h.Nodes[1]
		s, in := home.Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.Disconnect(leader, home)
		h.EndIncarnation(t, home, time.Second)
		h.Reconnect(leader, home)
		leader.Connect(t).PublishTo(t, "", "q", "m", -1)
		<-time.After(500 * time.Millisecond)
		if got := in.All(); len(got) > 0 {
			t.Errorf("got %q, want no delivery", got[0].Content.Body())
		}
		testwait.For(t, "the delivery in the next incarnation", func() bool { return len(in.All()) == 1 && !in.All()[0].Redelivered })
	})
}

// partitionAndHeal isolates two of five nodes until their incarnations have ended, and then reconnects them.
// One of the two leads a queue and the other consumes from it. otherInbox belongs to a consumer on the
// majority side, which receives any redelivery.
func partitionAndHeal(t *testing.T, q mq.QueueDeclare, afterHeal func(h *brokertest.Cluster, catchUp func())) (h *brokertest.Cluster, otherInbox *brokertest.Inbox) {
	h = brokertest.NewCluster(t, 5, 1)
	a, d, e := h.Nodes[0], h.Nodes[3], h.Nodes[4]
	h.SetLeader(1, d)
	s := e.Connect(t)
	in := brokertest.NewInbox()
	otherInbox = brokertest.NewInbox()
	s.MustDeclare(t, q)
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.PublishTo(t, "", "q", "m", -1)
	testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
	if !q.AutoDelete {
		a.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
	}
	for _, n := range []*brokertest.Node{d, e} {
		go func() { // a running node does the same when it loses its incarnation
			select {
			case <-n.IncarnationLost():
				if err := n.BeginIncarnation(context.Background(), string(n.ID), "addr"); err != nil {
					t.Error(err)
				}
			case <-t.Context().Done():
			}
		}()
	}
	catchUpD, catchUpE := h.Lag(mq.MetadataGroup, d), h.Lag(mq.MetadataGroup, e)
	for _, n := range h.Nodes[:3] {
		h.Disconnect(n, d)
		h.Disconnect(n, e)
	}
	<-time.After(11 * time.Second)
	_, incarnationD := d.Parts().Peers.Incarnation()
	_, incarnationE := e.Parts().Peers.Incarnation()
	if _, err := a.Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnationD}, meta.IncarnationEnd{Incarnation: incarnationE}); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.Nodes[:3] {
		h.Reconnect(n, d)
		h.Reconnect(n, e)
	}
	for range 3 {
		d.DrainInbox()
		a.DrainInbox()
	}
	afterHeal(h, func() { catchUpE(); catchUpD() })
	<-time.After(time.Second)
	return h, otherInbox
}

// The majority has ended the incarnations of both nodes, which stayed connected to each other.
func TestMinorityKeepsUnackedAfterHeal(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, otherInbox := partitionAndHeal(t, brokertest.DurableQueue, func(_ *brokertest.Cluster, catchUp func()) { catchUp() })
		if got := otherInbox.All(); len(got) > 0 {
			t.Errorf("%q was redelivered, although its consumer stayed connected to its leader", got[0].Content.Body())
		}
	})
}

func TestAutoDeleteQueueKeptForMinorityConsumer(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, _ := partitionAndHeal(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}, func(_ *brokertest.Cluster, catchUp func()) { catchUp() })
		if h.Nodes[0].View().Queue("/", "q") == nil {
			t.Error("the queue was deleted, although its consumer stayed connected to its leader")
		}
	})
}

func TestNewLeaderWaitsForNextIncarnation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, otherInbox := partitionAndHeal(t, brokertest.DurableQueue, func(h *brokertest.Cluster, catchUp func()) {
			h.SetLeader(1, h.Nodes[2])
			for range 3 {
				for _, n := range h.Nodes {
					n.DrainInbox()
				}
			}
			catchUp()
		})
		if got := otherInbox.All(); len(got) > 0 {
			t.Errorf("%q was redelivered", got[0].Content.Body())
		}
	})
}

func TestLeaderDoesNotWaitForRemovedNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.AwaitLeaders(t)
		leader, removed := h.Nodes[0], h.Nodes[2]
		s := leader.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		removed.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		if _, err := leader.Propose(t.Context(), meta.NodeRemove{ID: removed.ID}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.Disconnect(leader, removed)
		leader.Mu.Lock()
		leader.DisconnectedAt[removed.ID] = time.Now().Add(time.Hour) // the cluster forgets the lane of a removed node
		leader.Mu.Unlock()
		start := time.Now()
		s.MustChange(t, mq.QueueDelete{Name: "q", IfUnused: true})
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the deletion took %v", took)
		}
	})
}

// A node's batches keep the incarnation in which its outbox was created.
func TestAckLostWithNodeIsRedelivered(t *testing.T) {
	for _, incarnations := range []int{1, 2} {
		t.Run(string(rune('0'+incarnations)), func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				home, nextLeader := h.Nodes[1], h.Nodes[2]
				s, in := home.Connect(t), brokertest.NewInbox()
				s.MustDeclare(t, brokertest.DurableQueue)
				s.PublishTo(t, "", "q", "m", -1)
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
				if incarnations == 2 {
					h.EndIncarnation(t, home, 10*time.Millisecond)
					<-time.After(time.Second)
				}
				h.RemoveLeader(1)
				s.MustSettle(t, mq.Ack, in.All()[0])
				l := h.Groups[1]
				l.Mu.Lock()
				l.ShouldFail = func() bool { return true }
				l.Mu.Unlock()
				h.SetLeader(1, nextLeader)
				<-time.After(100 * time.Millisecond)
				h.Crash(home)
				if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
					t.Fatal(err)
				}
				l.Mu.Lock()
				l.ShouldFail = nil
				l.Mu.Unlock()
				<-time.After(time.Minute)
				if _, ok, err := nextLeader.Connect(t).Get(t.Context(), "q", true); !ok || err != nil {
					t.Errorf("no redelivery within a minute: %v, %v; count %d, stat %+v", ok, err, nextLeader.State(t, 1).Queue(nextLeader.View().Queue("/", "q").ID).Count(), nextLeader.Shard(1).Stat(nextLeader.View().Queue("/", "q").ID))
				}
			})
		})
	}
}
