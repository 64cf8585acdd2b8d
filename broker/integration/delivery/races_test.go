package delivery

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/shard"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// These tests force specific interleavings.

func TestAutoDeleteWaitsForResumes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		a, b := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		a.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		id, in := a.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox()), brokertest.NewInbox()
		b.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		resume := h.Nodes[2].Pause()
		defer resume()
		h.SetLeader(1, h.Nodes[0])
		s := h.Nodes[0].Shard(1)
		testwait.For(t, "the first node's resume", func() bool {
			return slices.Contains(s.Status(0).Resumed, "node2")
		})
		cancelled := make(chan error, 1)
		go func() { cancelled <- a.Cancel(t.Context(), id) }()
		testwait.For(t, "the cancel", func() bool {
			select {
			case err := <-cancelled:
				cancelled <- err
				return true
			default:
			}
			st := s.Status(h.Nodes[0].View().Queue("/", "q").ID)
			return st.Deleting || st.Open
		})
		resume()
		if err := <-cancelled; err != nil {
			t.Fatal(err)
		}
		if h.Nodes[0].View().Queue("/", "q") == nil {
			t.Fatal("deleted while it has a consumer")
		}
		a.MustPublish(t, "q", "m", nil, 0)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
	})
}

func TestAutoDeleteAcrossLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		h.RemoveLeader(1)
		done := make(chan error, 1)
		go func() { done <- s.Cancel(t.Context(), id) }()
		testwait.For(t, "the cancel", func() bool { return h.Nodes[1].Consumer(t, id) == nil })
		h.SetLeader(1, h.Nodes[2]) // the new leader never learns of the consumer
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "deletion", func() bool { return h.Nodes[0].View().Queue("/", "q") == nil })
	})
}

func TestLeaderAnnouncedOncePerTerm(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		leader, home := h.Nodes[0], h.Nodes[1]
		s := home.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.Disconnect(leader, home)
		acks := brokertest.NewConfirms()
		leader.Connect(t).MustPublish(t, "q", "m", acks, 1)
		testwait.For(t, "confirm", func() bool { return acks.Count() == 1 })
		for _, n := range h.Nodes {
			n.Mu.Lock()
			for _, p := range h.Nodes {
				n.ConnectedTo[p.ID] = p != n
			}
			n.Mu.Unlock()
		}
		// The term begins when the connection is up but its PeerUp is still pending.
		resumeHome := home.Pause()
		h.SetLeader(1, leader)
		leader.DrainInbox()
		leader.DrainInbox() // handles the leader's own resume
		resume := leader.Pause()
		leader.PeerUp(home.ID)
		resumeHome()
		home.DrainInbox()
		resume()
		testwait.For(t, "delivery", func() bool { return len(in.All()) > 0 })
		leader.DrainInbox()
		home.DrainInbox()
		if got := in.All(); len(got) != 1 {
			t.Fatalf("delivered %d times, want 1", len(got))
		}
	})
}

func TestAckBeforeCloseCounts(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	consumer, other := h.Nodes[1].Connect(t), h.Nodes[0].Connect(t)
	consumer.MustDeclare(t, brokertest.DurableQueue)
	consumer.MustDeclare(t, mq.QueueDeclare{Name: "busy", Durable: true})
	in, otherInbox := brokertest.NewInbox(), brokertest.NewInbox()
	consumer.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
	consumer.MustPublish(t, "q", "m", nil, 0)
	testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
	if _, err := h.Nodes[1].Stat(t.Context(), h.Nodes[1].View().Queue("/", "q")); err != nil { // waits for all outstanding results
		t.Fatal(err)
	}
	other.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
	// Fill the node's pipeline, so that the ack is queued.
	blocked, release := h.StallProposals(1)
	pub := h.Nodes[1].Connect(t)
	for range 3 { // one more batch than can be in flight at once
		pub.MustPublish(t, "busy", "x", nil, 0)
	}
	<-blocked
	consumer.MustSettle(t, mq.Ack, in.All()[0])
	if err := consumer.Close(); err != nil {
		t.Fatal(err)
	}
	release()
	h.Nodes[0].DrainInbox()
	testwait.For(t, "settlement", func() bool {
		return h.Nodes[0].Shard(1).Stat(h.Nodes[0].View().Queue("/", "q").ID) == peer.QueueStat{Consumers: 1}
	})
	if got := otherInbox.All(); len(got) != 0 {
		t.Fatal("an acked message was redelivered")
	}
}

func TestCancelledGetDoesNotAffectConsumers(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.MustDeclare(t, mq.QueueDeclare{Name: "got", Durable: true})
	in, acks := brokertest.NewInbox(), brokertest.NewConfirms()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.MustPublish(t, "got", "x", acks, 1)
	testwait.For(t, "confirm", func() bool { return acks.Count() == 1 })
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	send := holdGet(h.Nodes[1], func() { go func() { _, _, err := s.Get(ctx, "got", false); failed <- err }() })
	resume := h.Nodes[1].Pause()
	defer resume()
	h.Nodes[0].Connect(t).MustPublish(t, "q", "m", nil, 0) // its delivery stays in transit
	h.Nodes[0].DrainInbox()
	send()
	got := h.Nodes[0].View().Queue("/", "got").ID
	testwait.For(t, "the message to be taken", func() bool { return h.Nodes[0].Shard(1).Stat(got).Unacked == 1 })
	cancel()
	if err := <-failed; err == nil {
		t.Fatal("the cancelled get succeeded")
	}
	h.Nodes[0].DrainInbox()
	resume()
	testwait.For(t, "the message to be requeued", func() bool { return h.Nodes[0].Shard(1).Stat(got).Ready == 1 })
	testwait.For(t, "delivery", func() bool { return len(in.All()) > 0 })
	h.Nodes[1].DrainInbox()
	if n := len(in.All()); n != 1 {
		t.Fatalf("the consumer of another queue got its message %d times, want once", n)
	}
}

func TestFailedProposalsDoNotAccumulate(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		shard := h.Nodes[0].Shard(1)
		failuresLeft, maxQueuedBytes := 20, 0
		h.Groups[1].Mu.Lock()
		h.Groups[1].ShouldFail = func() bool {
			maxQueuedBytes = max(maxQueuedBytes, shard.Status(0).GatheredBytes)
			failuresLeft--
			return failuresLeft >= 0
		}
		h.Groups[1].Mu.Unlock()
		acks := brokertest.NewConfirms()
		body := string(make([]byte, 64<<10))
		const n = 64
		for i := range n {
			s.MustPublish(t, "q", body, acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.Count() == n })
		h.Groups[1].Mu.Lock()
		defer h.Groups[1].Mu.Unlock()
		if maxQueuedBytes > 2*n*len(body) {
			t.Errorf("%d bytes were queued for proposal, want at most twice the %d published", maxQueuedBytes, n*len(body))
		}
		if st := shard.Stat(h.Nodes[0].View().Queue("/", "q").ID); st.Ready != n {
			t.Errorf("%d messages in the queue, want %d", st.Ready, n)
		}
	})
}

func TestSessionReleasesDeletedQueues(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	for i := range 20 {
		name := "q" + strconv.Itoa(i)
		for range 2 {
			s.MustDeclare(t, mq.QueueDeclare{Name: name, Exclusive: true})
		}
		s.MustConsume(t, mq.ConsumeSpec{Queue: name}, brokertest.NewInbox())
		if _, _, err := s.Get(t.Context(), name, false); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	if n := h.Nodes[0].Stats().Consumers; n > 0 {
		t.Errorf("%d consumers remain, want none", n)
	}
}

func TestConsumeRetriesOnRedeclaredQueue(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	leader, home := h.Nodes[0], h.Nodes[1]
	s, other := home.Connect(t), leader.Connect(t)
	other.MustDeclare(t, brokertest.DurableQueue)
	held := make(chan []byte, 1)
	h.Mu.Lock()
	h.HoldFrame = func(from, _ mq.NodeID, f []byte) bool {
		if from != home.ID || !brokertest.IsCall(f, peer.KindAttach) {
			return false
		}
		held <- f
		h.HoldFrame = nil // mu is held
		return true
	}
	h.Mu.Unlock()
	in, consumeDone := brokertest.NewInbox(), make(chan error, 1)
	go func() {
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, in)
		consumeDone <- err
	}()
	request := <-held
	if _, err := other.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	other.MustDeclare(t, brokertest.DurableQueue)
	home.Send(leader.ID, request)
	if err := <-consumeDone; err != nil {
		t.Fatal(err)
	}
	in.Mu.Lock()
	cancelled := in.CancelErr
	in.Mu.Unlock()
	if cancelled != nil {
		t.Fatalf("the consumer was cancelled by the earlier queue's deletion: %v", cancelled)
	}
	other.MustPublish(t, "q", "m", nil, 0)
	testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
	if _, err := other.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the cancel", func() bool {
		in.Mu.Lock()
		defer in.Mu.Unlock()
		return in.CancelErr != nil
	})
}

func TestSweepDeletesOrphanedExclusiveQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s, openClient := h.Nodes[0].Connect(t), h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Exclusive: true})
		openClient.MustDeclare(t, mq.QueueDeclare{Name: "kept", Exclusive: true})
		var metadataDown atomic.Bool
		h.Groups[mq.MetadataGroup].Mu.Lock()
		h.Groups[mq.MetadataGroup].ShouldFail = metadataDown.Load
		h.Groups[mq.MetadataGroup].Mu.Unlock()
		metadataDown.Store(true)
		if err := s.Close(); err == nil {
			t.Fatal("Close succeeded while metadata proposals fail")
		}
		metadataDown.Store(false)
		h.Nodes[0].Sweep()
		testwait.For(t, "the deletion", func() bool { return h.Nodes[0].View().Queue("/", "q") == nil })
		if h.Nodes[0].View().Queue("/", "kept") == nil {
			t.Error("the queue of an open connection was deleted")
		}
	})
}

// A dead letter whose handover is in the log does not count towards shard.WithdrawnMax.
func TestLoggedDeadLettersDoNotThrottleQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		h.RemoveLeader(2)
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		const n = shard.WithdrawnMax + 1000
		s.PublishNumbers(t, "q", n)

		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 100}, in)
		done := 0
		testwait.For(t, "all rejections", func() bool {
			if ds := in.All()[done:]; len(ds) > 0 {
				s.MustSettle(t, mq.Discard, ds...)
				s.Drained(ds[0].Consumer, len(ds), 0)
				done += len(ds)
			}
			return done == n
		})

		h.SetLeader(2, h.Nodes[2])
		testwait.For(t, "the dead letters", func() bool { return s.ReadyCount(t, "dead") == n })
	})
}

func TestConcurrentDeclareAndDelete(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	var clients sync.WaitGroup
	for i := range 6 {
		s := h.Nodes[i%2].Connect(t)
		clients.Go(func() {
			for n := range 100 {
				if _, err := s.Change(t.Context(), brokertest.DurableQueue); err != nil {
					t.Errorf("declare: %v", err)
					return
				}
				if n%3 > 0 {
					continue
				}
				if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
					t.Errorf("delete: %v", err)
					return
				}
			}
		})
	}
	clients.Wait()
}

func TestAutoDeleteRetriedAfterMetadataElection(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		l := h.Groups[mq.MetadataGroup]
		l.Mu.Lock()
		l.Leader = ""
		l.Mu.Unlock()
		h.Nodes[0].Metadata().Follow()
		_ = s.Cancel(t.Context(), id) // times out without a metadata leader
		h.SetLeader(mq.MetadataGroup, h.Nodes[2])
		testwait.For(t, "the deletion", func() bool { return h.Nodes[2].View().Queue("/", "q") == nil })
	})
}

func TestOnlyActiveDeclareCancelsAutoDeleteRetry(t *testing.T) {
	for name, passive := range map[string]bool{"active": false, "passive": true} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s, d := h.Nodes[1].Connect(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
				s.MustDeclare(t, d)
				id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
				h.SetLeader(mq.MetadataGroup, h.Nodes[2])
				brokertest.AdvanceTime(time.Second)
				h.Nodes[0].NoLease.Store(true) // the queue's leader cannot confirm the deletion
				if err := s.Cancel(t.Context(), id); err != nil {
					t.Fatal(err)
				}
				h.Nodes[0].NoLease.Store(false)
				d.Passive = passive
				s.MustDeclare(t, d)
				brokertest.AdvanceTime(time.Minute)
				if deleted := h.Nodes[2].View().Queue("/", "q") == nil; deleted != passive {
					t.Errorf("queue deleted: %t, want %t", deleted, passive)
				}
			})
		})
	}
}

func TestDeclareCancelsAutoDeleteAwaitingResume(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, d := h.Nodes[0].Connect(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.MustDeclare(t, d)
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		h.SetLeader(1, h.Nodes[1]) // the new leader does not know whether the third node has consumers
		brokertest.AdvanceTime(5 * time.Second)
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.MustDeclare(t, d)
		s.PublishTo(t, "", "q", "confirmed", -1)
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		brokertest.AdvanceTime(time.Minute)
		if h.Nodes[0].View().Queue("/", "q") == nil {
			t.Error("the queue was deleted after it was declared again")
		}
	})
}

// One client ends its consumer. Another client redeclares the queue before the detach request reaches the
// leader.
func TestDeclareCancelsAutoDeleteFromLateDetach(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, oldConsumer, d := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.MustDeclare(t, d)
		oldConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		_ = oldConsumer.Close() // times out, and continues in the background
		delayedCall := h.DelayCall(peer.KindDetach, func(*fields.Reader) bool { return true })
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		detach := <-delayedCall
		if r, err := s.Change(t.Context(), d); err != nil || r.Consumers != 0 {
			t.Fatalf("the queue has %d consumers: %v", r.Consumers, err)
		}
		s.PublishTo(t, "", "q", "confirmed", -1)
		detach()
		brokertest.AdvanceTime(time.Minute)
		if h.Nodes[0].View().Queue("/", "q") == nil {
			t.Fatal("the queue was deleted after it was declared again")
		}
		newConsumer := oldConsumer.Node.Connect(t)
		id := newConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		if err := newConsumer.Cancel(t.Context(), id); err != nil || h.Nodes[0].View().Queue("/", "q") != nil {
			t.Errorf("the queue still exists after its new consumer was cancelled; err = %v", err)
		}
	})
}

// The leader that receives the detach cannot know that its predecessor served a declare.
func TestLateDetachAutoDeletesOnlyUnderSameLeader(t *testing.T) {
	for _, failover := range []bool{false, true} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s, oldConsumer, d := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
			s.MustDeclare(t, d)
			oldConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
			h.Disconnect(h.Nodes[0], h.Nodes[2])
			_ = oldConsumer.Close() // times out, and continues in the background
			delayedCall := h.DelayCall(peer.KindDetach, func(*fields.Reader) bool { return true })
			h.Reconnect(h.Nodes[0], h.Nodes[2])
			<-delayedCall // the request is lost, and resent
			if failover {
				if r, err := s.Change(t.Context(), d); err != nil || r.Consumers != 0 {
					t.Fatalf("the queue has %d consumers: %v", r.Consumers, err)
				}
				s.PublishTo(t, "", "q", "confirmed", -1)
				h.SetLeader(1, h.Nodes[1])
			}
			brokertest.AdvanceTime(time.Minute)
			if exists := h.Nodes[0].View().Queue("/", "q") != nil; exists != failover {
				t.Errorf("failover=%v: queue exists = %v, want %v", failover, exists, failover)
			}
		})
	}
}
