package delivery

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/mq"
)

// redeclare deletes a queue and declares it again.
func redeclare(t *testing.T, s *brokertest.Client, d mq.QueueDeclare) {
	t.Helper()
	if _, err := s.Change(t.Context(), mq.QueueDelete{Name: d.Name}); err != nil {
		t.Fatal(err)
	}
	s.MustDeclare(t, d)
}

func TestNoAckFetchCompletesBeforeConsumerEnds(t *testing.T) {
	for _, how := range []string{"cancel", "cancel of an auto-delete queue's consumer", "delete"} {
		t.Run(how, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := newLendingCluster(t, 2)
				lead, home := h.Nodes[0], h.Nodes[1]
				p := lead.Connect(t)
				redeclare(t, p, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: strings.Contains(how, "auto")})
				s, in, id, unblock := consumeStalled(t, home, lead, mq.ConsumeSpec{Queue: "q", NoAck: true})
				p.PublishTo(t, "", "q", lentBody("1"), -1)
				p.PublishTo(t, "", "q", "2", -1)
				awaitQueuedBehindFetch(t, home, id, 2)
				done := func() {}
				if how != "delete" {
					done = s.CancelAsync(t, id)
				} else if _, err := p.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil {
					t.Fatal(err)
				}
				unblock()
				done()
				brokertest.WantDelivered(t, in, "1", "2")
				if n := home.Stats().Consumers; n > 0 {
					t.Error("the consumer still exists")
				}
			})
		})
	}
}

func TestNoAckCancelWaitsForFormerLeader(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, lead, home := newLendingPair(t, 3)
		s, in := home.Connect(t), brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		var delayedFrames [][]byte
		h.Mu.Lock()
		h.HoldFrame = func(from, to mq.NodeID, frame []byte) bool {
			delay := from == lead.ID && to == home.ID
			if delay {
				delayedFrames = append(delayedFrames, frame)
			}
			return delay
		}
		h.Mu.Unlock()
		lead.Connect(t).PublishTo(t, "", "q", "1", -1)
		time.Sleep(time.Second) // the leader commits the message's settlement
		h.SetLeader(1, h.Nodes[2])
		synctest.Wait()
		done := s.CancelAsync(t, id)
		h.Mu.Lock()
		h.HoldFrame = nil
		h.Mu.Unlock()
		for _, f := range delayedFrames {
			lead.Send(home.ID, f)
		}
		done()
		brokertest.WantDelivered(t, in, "1")
	})
}

func TestSuccessorGetsCancelledConsumersPendingFetch(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := newLendingCluster(t, 2)
		lead, home := h.Nodes[0], h.Nodes[1]
		p, successorInbox := lead.Connect(t), brokertest.NewInbox()
		redeclare(t, p, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
		s, _, id, _ := consumeStalled(t, home, lead, mq.ConsumeSpec{Queue: "q", Prefetch: 1})
		p.PublishTo(t, "", "q", lentBody("1"), -1)
		p.PublishTo(t, "", "q", "2", -1)
		awaitQueuedBehindFetch(t, home, id, 1)
		p.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
		s.CancelAsync(t, id)()
		brokertest.WantDelivered(t, successorInbox, "1", "2")
	})
}

func TestBatchRequeueKeepsOrder(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		s, in := brokertest.NewCluster(t, 2, 1).Nodes[1].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		for _, body := range []string{"1", "2", "3"} {
			s.PublishTo(t, "", "q", body, -1)
		}
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		brokertest.WantBodies(t, in, "12")
		s.MustSettle(t, mq.Requeue, in.All()[0])
		brokertest.WantBodies(t, in, "121")
		s.MustSettle(t, mq.Requeue, in.All()[1:]...)
		brokertest.WantBodies(t, in, "12112")
	})
}

func TestTimedOutResizeReachesLeader(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Credit: 1}, in)
		s.PublishTo(t, "", "q", "1", -1)
		s.PublishTo(t, "", "q", "2", -1)
		until := time.Now().Add(2 * peer.ChangeWait)
		h.Mu.Lock()
		h.DropFrame = func(_, _ mq.NodeID, frame []byte) bool { return frame[0] == peer.FrameCall && time.Now().Before(until) }
		h.Mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s.Resize(ctx, id, 0, 2)
		time.Sleep(4 * peer.ChangeWait)
		brokertest.WantBodies(t, in, "12")
	})
}

// readReplies returns link credit for the replies in the inbox from index n on, as a reading client would.
func readReplies(s *brokertest.Client, id mq.ConsumerID, in *brokertest.Inbox, n int) {
	for synctest.Wait(); n < len(in.All()); n++ {
		s.Drained(id, 1, len(in.All()[n].Content))
		synctest.Wait()
	}
}

func TestRepliesBehindLargeReplyWaitForReader(t *testing.T) {
	for name, from := range map[string]int{"another node": 0, "same node": 1} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := newLendingCluster(t, 2)
				s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
				id, address := mustConsumeReplies(t, s, in)
				p := h.Nodes[from].Connect(t)
				p.Reply(t, address, "1 "+strings.Repeat("x", 9<<20), true)
				p.Reply(t, address, "2", true)
				p.Reply(t, address, lentBody("3"), true)
				readReplies(s, id, in, 0)
				brokertest.WantDelivered(t, in, "1", "2", "3")
			})
		})
	}
}

func TestRepliesToStalledRequesterDropped(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := newLendingCluster(t, 2)
		s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
		id, address := mustConsumeReplies(t, s, in)
		p := h.Nodes[0].Connect(t)
		p.Reply(t, address, "1 "+strings.Repeat("x", 9<<20), true)
		p.Reply(t, address, lentBody("2"), true)
		time.Sleep(time.Minute)
		p.Reply(t, address, "3", true)
		synctest.Wait()
		if st := h.Nodes[1].Home.Stats(); st.Replies != 2 || st.RepliesDropped != 1 {
			t.Errorf("%d replies are kept and %d dropped, want 2 and 1", st.Replies, st.RepliesDropped)
		}
		h.WantNoLoans(t)
		readReplies(s, id, in, 0)
		p.Reply(t, address, "4", true)
		brokertest.WantDelivered(t, in, "1", "2", "4")
	})
}

func TestAwaitLoans(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, lead, home := newLendingPair(t, 2)
		_, in, id, unblock := consumeStalled(t, home, lead, mq.ConsumeSpec{Queue: "q", NoAck: true})
		lead.Connect(t).PublishTo(t, "", "q", lentBody("1"), -1)
		awaitQueuedBehindFetch(t, home, id, 1)
		go func() {
			lead.AwaitLoans(t.Context())
			h.Crash(lead)
		}()
		synctest.Wait()
		unblock()
		brokertest.WantDelivered(t, in, "1")
		if !lead.IsCrashed() {
			t.Error("AwaitLoans has not returned after the fetch")
		}
	})
}

// The deletion reaches the consumer's node through the metadata, which may overtake the deliveries.
func TestNoAckDeliveriesInFlightSurviveQueueDeletion(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, lead, home := newLendingPair(t, 2)
		p, in := lead.Connect(t), brokertest.NewInbox()
		home.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		resume := home.Pause()
		time.AfterFunc(100*time.Millisecond, resume)
		p.PublishTo(t, "", "q", "1", -1)
		if _, err := p.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		brokertest.WantDelivered(t, in, "1")
		if n := home.Stats().Consumers; n > 0 {
			t.Error("the consumer still exists")
		}
	})
}
