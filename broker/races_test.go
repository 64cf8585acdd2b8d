package broker

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/shard"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// These tests force specific interleavings.

func TestAutoDeleteWaitsForResumes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		a, b := h.nodes[1].open(t), h.nodes[2].open(t)
		a.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		id, in := a.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox()), newInbox()
		b.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		resume := h.nodes[2].pause()
		defer resume()
		h.setLeader(1, h.nodes[0])
		s := h.nodes[0].Shard(1)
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
			st := s.Status(h.nodes[0].View().Queue("/", "q").ID)
			return st.Deleting || st.Open
		})
		resume()
		if err := <-cancelled; err != nil {
			t.Fatal(err)
		}
		if h.nodes[0].View().Queue("/", "q") == nil {
			t.Fatal("deleted while it has a consumer")
		}
		a.mustPublish(t, "q", "m", nil, 0)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
	})
}

func TestAutoDeleteAcrossLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		h.removeLeader(1)
		done := make(chan error, 1)
		go func() { done <- s.Cancel(t.Context(), id) }()
		testwait.For(t, "the cancel", func() bool { return h.nodes[1].consumer(t, id) == nil })
		h.setLeader(1, h.nodes[2]) // the new leader never learns of the consumer
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "deletion", func() bool { return h.nodes[0].View().Queue("/", "q") == nil })
	})
}

func TestLeaderAnnouncedOncePerTerm(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		leader, home := h.nodes[0], h.nodes[1]
		s := home.open(t)
		s.mustDeclare(t, durableQueue)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.disconnect(leader, home)
		acks := newConfirms()
		leader.open(t).mustPublish(t, "q", "m", acks, 1)
		testwait.For(t, "confirm", func() bool { return acks.count() == 1 })
		for _, n := range h.nodes {
			n.mu.Lock()
			for _, p := range h.nodes {
				n.connectedTo[p.id] = p != n
			}
			n.mu.Unlock()
		}
		// The term begins when the connection is up but its PeerUp is still pending.
		resumeHome := home.pause()
		h.setLeader(1, leader)
		leader.drainInbox()
		leader.drainInbox() // handles the leader's own resume
		resume := leader.pause()
		leader.PeerUp(home.id)
		resumeHome()
		home.drainInbox()
		resume()
		testwait.For(t, "delivery", func() bool { return len(in.all()) > 0 })
		leader.drainInbox()
		home.drainInbox()
		if got := in.all(); len(got) != 1 {
			t.Fatalf("delivered %d times, want 1", len(got))
		}
	})
}

func TestAckBeforeCloseCounts(t *testing.T) {
	h := newCluster(t, 2, 1)
	consumer, other := h.nodes[1].open(t), h.nodes[0].open(t)
	consumer.mustDeclare(t, durableQueue)
	consumer.mustDeclare(t, mq.QueueDeclare{Name: "busy", Durable: true})
	in, otherInbox := newInbox(), newInbox()
	consumer.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
	consumer.mustPublish(t, "q", "m", nil, 0)
	testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
	if _, err := h.nodes[1].Stat(t.Context(), h.nodes[1].View().Queue("/", "q")); err != nil { // waits for all outstanding results
		t.Fatal(err)
	}
	other.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
	// Fill the node's pipeline, so that the ack is queued.
	blocked, release := h.stallProposals(1)
	pub := h.nodes[1].open(t)
	for range 3 { // one more batch than can be in flight at once
		pub.mustPublish(t, "busy", "x", nil, 0)
	}
	<-blocked
	consumer.settle(t, mq.Ack, in.all()[0])
	if err := consumer.Close(); err != nil {
		t.Fatal(err)
	}
	release()
	h.nodes[0].drainInbox()
	testwait.For(t, "settlement", func() bool {
		return h.nodes[0].Shard(1).Stat(h.nodes[0].View().Queue("/", "q").ID) == peer.QueueStat{Consumers: 1}
	})
	if got := otherInbox.all(); len(got) != 0 {
		t.Fatal("an acked message was redelivered")
	}
}

func TestCancelledGetDoesNotAffectConsumers(t *testing.T) {
	h := newCluster(t, 2, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	s.mustDeclare(t, mq.QueueDeclare{Name: "got", Durable: true})
	in, acks := newInbox(), newConfirms()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	s.mustPublish(t, "got", "x", acks, 1)
	testwait.For(t, "confirm", func() bool { return acks.count() == 1 })
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	send := h.nodes[1].holdGet(func() { go func() { _, _, err := s.Get(ctx, "got", false); failed <- err }() })
	resume := h.nodes[1].pause()
	defer resume()
	h.nodes[0].open(t).mustPublish(t, "q", "m", nil, 0) // its delivery stays in transit
	h.nodes[0].drainInbox()
	send()
	got := h.nodes[0].View().Queue("/", "got").ID
	testwait.For(t, "the message to be taken", func() bool { return h.nodes[0].Shard(1).Stat(got).Unacked == 1 })
	cancel()
	if err := <-failed; err == nil {
		t.Fatal("the cancelled get succeeded")
	}
	h.nodes[0].drainInbox()
	resume()
	testwait.For(t, "the message to be requeued", func() bool { return h.nodes[0].Shard(1).Stat(got).Ready == 1 })
	testwait.For(t, "delivery", func() bool { return len(in.all()) > 0 })
	h.nodes[1].drainInbox()
	if n := len(in.all()); n != 1 {
		t.Fatalf("the consumer of another queue got its message %d times, want once", n)
	}
}

func TestFailedProposalsDoNotAccumulate(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, durableQueue)
		shard := h.nodes[0].Shard(1)
		failuresLeft, maxQueuedBytes := 20, 0
		h.groups[1].mu.Lock()
		h.groups[1].shouldFail = func() bool {
			maxQueuedBytes = max(maxQueuedBytes, shard.Status(0).GatheredBytes)
			failuresLeft--
			return failuresLeft >= 0
		}
		h.groups[1].mu.Unlock()
		acks := newConfirms()
		body := string(make([]byte, 64<<10))
		const n = 64
		for i := range n {
			s.mustPublish(t, "q", body, acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.count() == n })
		h.groups[1].mu.Lock()
		defer h.groups[1].mu.Unlock()
		if maxQueuedBytes > 2*n*len(body) {
			t.Errorf("%d bytes were queued for proposal, want at most twice the %d published", maxQueuedBytes, n*len(body))
		}
		if st := shard.Stat(h.nodes[0].View().Queue("/", "q").ID); st.Ready != n {
			t.Errorf("%d messages in the queue, want %d", st.Ready, n)
		}
	})
}

func TestSessionReleasesDeletedQueues(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	for i := range 20 {
		name := "q" + strconv.Itoa(i)
		for range 2 {
			s.mustDeclare(t, mq.QueueDeclare{Name: name, Exclusive: true})
		}
		s.mustConsume(t, mq.ConsumeSpec{Queue: name}, newInbox())
		if _, _, err := s.Get(t.Context(), name, false); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	if n := h.nodes[0].Stats().Consumers; n > 0 {
		t.Errorf("%d consumers remain, want none", n)
	}
}

func TestConsumeRetriesOnRedeclaredQueue(t *testing.T) {
	h := newCluster(t, 2, 1)
	leader, home := h.nodes[0], h.nodes[1]
	s, other := home.open(t), leader.open(t)
	other.mustDeclare(t, durableQueue)
	held := make(chan []byte, 1)
	h.mu.Lock()
	h.holdFrame = func(from, _ mq.NodeID, f []byte) bool {
		if from != home.id || !isCall(f, peer.CallAttach) {
			return false
		}
		held <- f
		h.holdFrame = nil // mu is held
		return true
	}
	h.mu.Unlock()
	in, consumeDone := newInbox(), make(chan error, 1)
	go func() {
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, in)
		consumeDone <- err
	}()
	request := <-held
	if _, err := other.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	other.mustDeclare(t, durableQueue)
	home.Send(leader.id, request)
	if err := <-consumeDone; err != nil {
		t.Fatal(err)
	}
	in.mu.Lock()
	cancelled := in.cancelErr
	in.mu.Unlock()
	if cancelled != nil {
		t.Fatalf("the consumer was cancelled by the earlier queue's deletion: %v", cancelled)
	}
	other.mustPublish(t, "q", "m", nil, 0)
	testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
	if _, err := other.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the cancel", func() bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		return in.cancelErr != nil
	})
}

// isCall reports whether a frame is a request of the given kind.
func isCall(frame []byte, kind byte) bool {
	if frame[0] != peer.FrameCall {
		return false
	}
	p := fields.Read(frame[1:])
	p.Uint() // request id
	return p.Byte() == kind
}

func TestSweepDeletesOrphanedExclusiveQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s, openClient := h.nodes[0].open(t), h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Exclusive: true})
		openClient.mustDeclare(t, mq.QueueDeclare{Name: "kept", Exclusive: true})
		var metadataDown atomic.Bool
		h.groups[mq.MetadataGroup].mu.Lock()
		h.groups[mq.MetadataGroup].shouldFail = metadataDown.Load
		h.groups[mq.MetadataGroup].mu.Unlock()
		metadataDown.Store(true)
		if err := s.Close(); err == nil {
			t.Fatal("Close succeeded while metadata proposals fail")
		}
		metadataDown.Store(false)
		h.nodes[0].Sweep()
		testwait.For(t, "the deletion", func() bool { return h.nodes[0].View().Queue("/", "q") == nil })
		if h.nodes[0].View().Queue("/", "kept") == nil {
			t.Error("the queue of an open connection was deleted")
		}
	})
}

func TestPendingDeadLettersThrottleQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		h.removeLeader(2)
		s := h.nodes[0].open(t)
		in, acks := newInbox(), newConfirms()
		const n = shard.WithdrawnMax + 1000
		for i := range n {
			s.mustPublish(t, "q", "m", acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.count() == n })
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 100}, in)
		done := 0
		reject := func() bool {
			ds := in.all()
			if done < len(ds) {
				s.settle(t, mq.Discard, ds[done:]...)
				s.Drained(ds[0].Consumer, len(ds)-done, 0)
			}
			done = len(ds)
			return done >= shard.WithdrawnMax
		}
		testwait.For(t, "rejections", reject)
		for range 50 {
			h.nodes[0].drainInbox()
			reject()
		}
		replica := h.nodes[0].Shard(h.nodes[0].View().Queue("/", "q").Group)
		h.nodes[0].drainInbox()
		withdrawn := replica.Status(h.nodes[0].View().Queue("/", "q").ID).Withdrawn
		if withdrawn > shard.WithdrawnMax+100 {
			t.Errorf("withdrawn = %d, want about %d at most", withdrawn, shard.WithdrawnMax)
		}
		h.setLeader(2, h.nodes[2])
		testwait.For(t, "the remaining messages", func() bool { reject(); return done == n })
	})
}

func TestConcurrentDeclareAndDelete(t *testing.T) {
	h := newCluster(t, 2, 1)
	var clients sync.WaitGroup
	for i := range 6 {
		s := h.nodes[i%2].open(t)
		clients.Go(func() {
			for n := range 100 {
				if _, err := s.Change(t.Context(), durableQueue); err != nil {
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
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		l := h.groups[mq.MetadataGroup]
		l.mu.Lock()
		l.leader = ""
		l.mu.Unlock()
		h.nodes[0].Metadata().Follow()
		_ = s.Cancel(t.Context(), id) // times out without a metadata leader
		h.setLeader(mq.MetadataGroup, h.nodes[2])
		testwait.For(t, "the deletion", func() bool { return h.nodes[2].View().Queue("/", "q") == nil })
	})
}

func TestOnlyActiveDeclareCancelsAutoDeleteRetry(t *testing.T) {
	for name, passive := range map[string]bool{"active": false, "passive": true} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s, d := h.nodes[1].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
				s.mustDeclare(t, d)
				id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
				h.setLeader(mq.MetadataGroup, h.nodes[2])
				advanceTime(time.Second)
				h.nodes[0].noLease.Store(true) // the queue's leader cannot confirm the deletion
				if err := s.Cancel(t.Context(), id); err != nil {
					t.Fatal(err)
				}
				h.nodes[0].noLease.Store(false)
				d.Passive = passive
				s.mustDeclare(t, d)
				advanceTime(time.Minute)
				if deleted := h.nodes[2].View().Queue("/", "q") == nil; deleted != passive {
					t.Errorf("queue deleted: %t, want %t", deleted, passive)
				}
			})
		})
	}
}

func TestDeclareCancelsAutoDeleteAwaitingResume(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, d := h.nodes[0].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		h.disconnect(h.nodes[1], h.nodes[2])
		h.setLeader(1, h.nodes[1]) // the new leader does not know whether the third node has consumers
		advanceTime(5 * time.Second)
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.mustDeclare(t, d)
		s.publishTo(t, "", "q", "confirmed", -1)
		h.reconnect(h.nodes[1], h.nodes[2])
		advanceTime(time.Minute)
		if h.nodes[0].View().Queue("/", "q") == nil {
			t.Error("the queue was deleted after it was declared again")
		}
	})
}

// One client ends its consumer. Another client redeclares the queue before the detach request reaches the
// leader.
func TestDeclareCancelsAutoDeleteFromLateDetach(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, oldConsumer, d := h.nodes[0].open(t), h.nodes[2].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		oldConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		h.disconnect(h.nodes[0], h.nodes[2])
		_ = oldConsumer.Close() // times out, and continues in the background
		delayedCall := h.delayCall(peer.CallDetach, func(*fields.Reader) bool { return true })
		h.reconnect(h.nodes[0], h.nodes[2])
		detach := <-delayedCall
		if r, err := s.Change(t.Context(), d); err != nil || r.Consumers != 0 {
			t.Fatalf("the queue has %d consumers: %v", r.Consumers, err)
		}
		s.publishTo(t, "", "q", "confirmed", -1)
		detach()
		advanceTime(time.Minute)
		if h.nodes[0].View().Queue("/", "q") == nil {
			t.Fatal("the queue was deleted after it was declared again")
		}
		newConsumer := oldConsumer.node.open(t)
		id := newConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		if err := newConsumer.Cancel(t.Context(), id); err != nil || h.nodes[0].View().Queue("/", "q") != nil {
			t.Errorf("the queue still exists after its new consumer was cancelled; err = %v", err)
		}
	})
}

// The leader that receives the detach cannot know that its predecessor served a declare.
func TestLateDetachAutoDeletesOnlyUnderSameLeader(t *testing.T) {
	for _, failover := range []bool{false, true} {
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s, oldConsumer, d := h.nodes[0].open(t), h.nodes[2].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
			s.mustDeclare(t, d)
			oldConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
			h.disconnect(h.nodes[0], h.nodes[2])
			_ = oldConsumer.Close() // times out, and continues in the background
			delayedCall := h.delayCall(peer.CallDetach, func(*fields.Reader) bool { return true })
			h.reconnect(h.nodes[0], h.nodes[2])
			<-delayedCall // the request is lost, and resent
			if failover {
				if r, err := s.Change(t.Context(), d); err != nil || r.Consumers != 0 {
					t.Fatalf("the queue has %d consumers: %v", r.Consumers, err)
				}
				s.publishTo(t, "", "q", "confirmed", -1)
				h.setLeader(1, h.nodes[1])
			}
			advanceTime(time.Minute)
			if exists := h.nodes[0].View().Queue("/", "q") != nil; exists != failover {
				t.Errorf("failover=%v: queue exists = %v, want %v", failover, exists, failover)
			}
		})
	}
}
