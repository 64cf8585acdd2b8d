package broker

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// cancelAsync cancels a consumer, and returns when the cancel has finished or is blocked.
func (s *client) cancelAsync(t *testing.T, id mq.ConsumerID) (await func()) {
	result := make(chan error, 1)
	go func() { result <- s.Cancel(t.Context(), id) }()
	synctest.Wait()
	return func() {
		t.Helper()
		if err := <-result; err != nil {
			t.Fatal(err)
		}
	}
}

// redeclare deletes a queue and declares it again.
func (s *client) redeclare(t *testing.T, d mq.QueueDeclare) {
	t.Helper()
	if _, err := s.Change(t.Context(), mq.QueueDelete{Name: d.Name}); err != nil {
		t.Fatal(err)
	}
	s.mustDeclare(t, d)
}

func wantDelivered(t *testing.T, in *inbox, want ...string) {
	t.Helper()
	synctest.Wait()
	if got := bodyNames(in.all()); !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestNoAckFetchCompletesBeforeConsumerEnds(t *testing.T) {
	for _, how := range []string{"cancel", "cancel of an auto-delete queue's consumer", "delete"} {
		t.Run(how, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newLendingCluster(t, 2)
				lead, home := h.nodes[0], h.nodes[1]
				p := lead.open(t)
				p.redeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: strings.Contains(how, "auto")})
				s, in, id, unblock := home.consumeStalled(t, lead, mq.ConsumeSpec{Queue: "q", NoAck: true})
				p.publishTo(t, "", "q", lentBody("1"), -1)
				p.publishTo(t, "", "q", "2", -1)
				home.awaitQueuedBehindFetch(t, id, 2)
				done := func() {}
				if how != "delete" {
					done = s.cancelAsync(t, id)
				} else if _, err := p.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil {
					t.Fatal(err)
				}
				unblock()
				done()
				wantDelivered(t, in, "1", "2")
				if n := home.Stats().Consumers; n > 0 {
					t.Error("the consumer still exists")
				}
			})
		})
	}
}

func TestNoAckCancelWaitsForFormerLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, lead, home := newLendingPair(t, 3)
		s, in := home.open(t), newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		var delayedFrames [][]byte
		h.mu.Lock()
		h.holdFrame = func(from, to mq.NodeID, frame []byte) bool {
			delay := from == lead.id && to == home.id
			if delay {
				delayedFrames = append(delayedFrames, frame)
			}
			return delay
		}
		h.mu.Unlock()
		lead.open(t).publishTo(t, "", "q", "1", -1)
		time.Sleep(time.Second) // the leader commits the message's settlement
		h.setLeader(1, h.nodes[2])
		synctest.Wait()
		done := s.cancelAsync(t, id)
		h.mu.Lock()
		h.holdFrame = nil
		h.mu.Unlock()
		for _, f := range delayedFrames {
			lead.Send(home.id, f)
		}
		done()
		wantDelivered(t, in, "1")
	})
}

func TestSuccessorGetsCancelledConsumersPendingFetch(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLendingCluster(t, 2)
		lead, home := h.nodes[0], h.nodes[1]
		p, successorInbox := lead.open(t), newInbox()
		p.redeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
		s, _, id, _ := home.consumeStalled(t, lead, mq.ConsumeSpec{Queue: "q", Prefetch: 1})
		p.publishTo(t, "", "q", lentBody("1"), -1)
		p.publishTo(t, "", "q", "2", -1)
		home.awaitQueuedBehindFetch(t, id, 1)
		p.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
		s.cancelAsync(t, id)()
		wantDelivered(t, successorInbox, "1", "2")
	})
}

func TestBatchRequeueKeepsOrder(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s, in := newCluster(t, 2, 1).nodes[1].open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		for _, body := range []string{"1", "2", "3"} {
			s.publishTo(t, "", "q", body, -1)
		}
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		wantBodies(t, in, "12")
		s.settle(t, mq.Requeue, in.all()[0])
		wantBodies(t, in, "121")
		s.settle(t, mq.Requeue, in.all()[1:]...)
		wantBodies(t, in, "12112")
	})
}

func TestTimedOutResizeReachesLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s, in := h.nodes[1].open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Credit: 1}, in)
		s.publishTo(t, "", "q", "1", -1)
		s.publishTo(t, "", "q", "2", -1)
		until := time.Now().Add(2 * peer.ChangeWait)
		h.mu.Lock()
		h.dropFrame = func(_, _ mq.NodeID, frame []byte) bool { return frame[0] == peer.FrameCall && time.Now().Before(until) }
		h.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s.Resize(ctx, id, 0, 2)
		time.Sleep(4 * peer.ChangeWait)
		wantBodies(t, in, "12")
	})
}

// readReplies returns link credit for the replies in the inbox from index n on, as a reading client would.
func (s *client) readReplies(id mq.ConsumerID, in *inbox, n int) {
	for synctest.Wait(); n < len(in.all()); n++ {
		s.Drained(id, 1, len(in.all()[n].Content))
		synctest.Wait()
	}
}

func TestRepliesBehindLargeReplyWaitForReader(t *testing.T) {
	for name, from := range map[string]int{"another node": 0, "same node": 1} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newLendingCluster(t, 2)
				s, in := h.nodes[1].open(t), newInbox()
				id, address := s.mustConsumeReplies(t, in)
				p := h.nodes[from].open(t)
				p.reply(t, address, "1 "+strings.Repeat("x", 9<<20), true)
				p.reply(t, address, "2", true)
				p.reply(t, address, lentBody("3"), true)
				s.readReplies(id, in, 0)
				wantDelivered(t, in, "1", "2", "3")
			})
		})
	}
}

func TestRepliesToStalledRequesterDropped(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLendingCluster(t, 2)
		s, in := h.nodes[1].open(t), newInbox()
		id, address := s.mustConsumeReplies(t, in)
		p := h.nodes[0].open(t)
		p.reply(t, address, "1 "+strings.Repeat("x", 9<<20), true)
		p.reply(t, address, lentBody("2"), true)
		time.Sleep(time.Minute)
		p.reply(t, address, "3", true)
		synctest.Wait()
		if st := h.nodes[1].Home.Stats(); st.Replies != 2 || st.RepliesDropped != 1 {
			t.Errorf("%d replies are kept and %d dropped, want 2 and 1", st.Replies, st.RepliesDropped)
		}
		h.wantNoLoans(t)
		s.readReplies(id, in, 0)
		p.reply(t, address, "4", true)
		wantDelivered(t, in, "1", "2", "4")
	})
}

func TestAwaitLoans(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, lead, home := newLendingPair(t, 2)
		_, in, id, unblock := home.consumeStalled(t, lead, mq.ConsumeSpec{Queue: "q", NoAck: true})
		lead.open(t).publishTo(t, "", "q", lentBody("1"), -1)
		home.awaitQueuedBehindFetch(t, id, 1)
		go func() {
			lead.AwaitLoans(t.Context())
			h.crash(lead)
		}()
		synctest.Wait()
		unblock()
		wantDelivered(t, in, "1")
		if !lead.isCrashed() {
			t.Error("AwaitLoans has not returned after the fetch")
		}
	})
}

// The deletion reaches the consumer's node through the metadata, which may overtake the deliveries.
func TestNoAckDeliveriesInFlightSurviveQueueDeletion(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, lead, home := newLendingPair(t, 2)
		p, in := lead.open(t), newInbox()
		home.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		resume := home.pause()
		time.AfterFunc(100*time.Millisecond, resume)
		p.publishTo(t, "", "q", "1", -1)
		if _, err := p.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		wantDelivered(t, in, "1")
		if n := home.Stats().Consumers; n > 0 {
			t.Error("the consumer still exists")
		}
	})
}
