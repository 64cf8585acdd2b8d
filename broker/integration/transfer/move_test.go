package transfer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

func TestMoveDeadLettersToOrigin(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	brokertest.SetUpDeadLettering(t, h)
	s := h.Nodes[2].Connect(t)
	s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "orders.#"})
	for range 3 { // repeated dead-lettering must not be mistaken for a cycle
		s.PublishWithHeaders(t, "amq.topic", "orders.new", "m", nil)
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		s.Flush()
		testwait.For(t, "a dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
		brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "dead", move.Order{Origin: true}), move.Done, 1, 0)
		d := s.MustGet(t, "q")
		if x, key := string(d.Content.Exchange()), string(d.Content.RoutingKey()); x != "amq.topic" || key != "orders.new" || d.Redelivered {
			t.Errorf("exchange = %q, routing key = %q, redelivered = %v; want the original address, not redelivered", x, key, d.Redelivered)
		}
		brokertest.WantDeath(t, d, "q", address.Rejected, 1)
		s.MustSettle(t, mq.Discard, d)
		s.Flush()
		testwait.For(t, "a dead letter again", func() bool { return s.ReadyCount(t, "dead") == 1 })
		s.MustSettle(t, mq.Ack, s.MustGet(t, "dead"))
		s.Flush()
	}
}

func TestMoveAcrossLeaderChanges(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
	h.AwaitLeaders(t)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	v := h.Nodes[0].View()
	from, to := v.Queue("/", "from"), v.Queue("/", "to")
	if from.Group == to.Group {
		t.Fatal("both queues are in one group")
	}
	const count = 10_000
	s.PublishBacklog(t, "from", count)
	number, err := h.Nodes[0].Mover().Begin(&move.Order{Queue: from, To: browse.Destination{Queue: "to"}})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 12 {
		before := s.ReadyCount(t, "to")
		testwait.For(t, "progress", func() bool { return s.ReadyCount(t, "to") > before || s.ReadyCount(t, "to") == count })
		h.SetLeader(from.Group, h.Nodes[i%3])
		if i%3 == 1 {
			h.SetLeader(to.Group, h.Nodes[(i+1)%3])
		}
	}
	brokertest.WantMoved(t, h.Nodes[0].AwaitMove(t, number), move.Done, count, 0)
	testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "from") == 0 })
	got := brokertest.BrowsedNumbers(t, h.Nodes[2].BrowseAll(t, "to", browse.Query{Count: 500, BodyBytes: 8}))
	slices.Sort(got)
	brokertest.WantRange(t, "moved", got, 0, count-1)
}

func TestMovedMessagesNotRedeliveredAfterLeaderCrash(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		s := h.Nodes[2].Connect(t)
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		// The moved messages fill the queue, which must still confirm their duplicates.
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true, Args: brokertest.Args("x-max-length", int32(100), "x-overflow", "reject-publish")})
		v := h.Nodes[2].View()
		from, to := v.Queue("/", "from"), v.Queue("/", "to")
		s.PublishBacklog(t, "from", 100)
		// The messages arrive, and their leader crashes before it gets the results.
		h.Mu.Lock()
		first := true // the first batch's result makes the leader send the rest
		h.DropFrame = func(_, at mq.NodeID, frame []byte) bool {
			p := fields.Read(frame)
			if at != h.Nodes[0].ID || p.Byte() != peer.FrameResults || mq.GroupID(p.Uint()) != to.Group {
				return false
			}
			drop := !first
			first = false
			return drop
		}
		h.Mu.Unlock()
		number, err := h.Nodes[2].Mover().Begin(&move.Order{Queue: from, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		prober := h.Nodes[0].Connect(t)
		testwait.For(t, "the messages to arrive", func() bool {
			// A request flushes the batches queued behind the unanswered ones.
			ctx, stop := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer stop()
			_, _ = prober.Change(ctx, mq.QueueDeclare{Name: "to", Passive: true})
			return s.ReadyCount(t, "to") == 100
		})
		h.Mu.Lock()
		h.DropFrame = nil
		h.Mu.Unlock()
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "from"}, in)
		h.Crash(h.Nodes[0])
		h.SetLeader(from.Group, h.Nodes[2])
		brokertest.WantMoved(t, h.Nodes[2].AwaitMove(t, number), move.Done, 100, 0)
		if n := len(in.All()); n != 0 || s.ReadyCount(t, "to") != 100 || s.ReadyCount(t, "from") != 0 {
			t.Errorf("%d messages delivered, %d moved, %d left; want 0, 100, 0", n, s.ReadyCount(t, "to"), s.ReadyCount(t, "from"))
		}
	})
}

func TestRefusedMoveKeepsMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 2)
		h.AwaitLeaders(t)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(3), "x-overflow", "reject-publish")})
		s.MustChange(t, mq.ExchangeDeclare{Name: "unbound", Type: "fanout"})
		s.PublishBacklog(t, "from", 10)
		p := h.Nodes[1].RunMove(t, "from", move.Order{To: browse.Destination{Queue: "full"}})
		brokertest.WantMoved(t, p, move.Done, 3, 7)
		if !strings.Contains(p.Reason, "full") {
			t.Errorf("reason = %q, want it to mention a full queue", p.Reason)
		}
		for _, to := range []browse.Destination{{Queue: "full"}, {Queue: "gone"}, {Exchange: "unbound"}, {Exchange: "gone"}} {
			if p := h.Nodes[1].RunMove(t, "from", move.Order{To: to}); p.State != move.Failed || p.Moved != 0 || p.Stayed != 7 || p.Reason == "" {
				t.Errorf("move to %+v = %+v, want a failure that leaves all 7 messages", to, p)
			}
		}
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "from", NoAck: true}, in)
		testwait.For(t, "the remaining messages", func() bool { return len(in.All()) == 7 })
		brokertest.WantRange(t, "stayed", brokertest.BodyNumbers(t, in.All()), 3, 9)
		for _, d := range in.All() {
			if d.Redelivered {
				t.Error("a message that was never delivered is flagged as redelivered")
			}
		}
	})
}

func TestCopyDeleteAndMoveToExchange(t *testing.T) {
	for _, durable := range []bool{true, false} {
		t.Run(fmt.Sprintf("durable=%v", durable), func(t *testing.T) {
			h := brokertest.NewCluster(t, 2, 2)
			h.AwaitLeaders(t)
			s := h.Nodes[0].Connect(t)
			for _, name := range []string{"from", "a", "b"} {
				s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: durable})
			}
			s.MustChange(t, mq.QueueBind{Queue: "a", Exchange: "amq.direct", RoutingKey: "k"}, mq.QueueBind{Queue: "b", Exchange: "amq.direct", RoutingKey: "k"})
			s.PublishBacklog(t, "from", 30)
			other := h.Nodes[1]
			brokertest.WantMoved(t, other.RunMove(t, "from", move.Order{Copy: true, To: browse.Destination{Queue: "a"}}), move.Done, 30, 0)
			brokertest.WantMoved(t, other.RunMove(t, "from", move.Order{Copy: true, To: browse.Destination{Queue: "a"}, Search: "7 "}), move.Done, 3, 0)
			brokertest.WantMoved(t, other.RunMove(t, "from", move.Order{Delete: true, Seqs: []mq.Seq{2, 1, 2}}), move.Done, 2, 0)
			p := other.RunMove(t, "from", move.Order{To: browse.Destination{Exchange: "amq.direct", Key: "k"}, Seqs: []mq.Seq{1, 3, 4}})
			brokertest.WantMoved(t, p, move.Done, 2, 0)
			if p.Taken != 1 {
				t.Errorf("Taken = %d, want 1", p.Taken)
			}
			if a, b, from := s.ReadyCount(t, "a"), s.ReadyCount(t, "b"), s.ReadyCount(t, "from"); a != 35 || b != 2 || from != 26 {
				t.Errorf("a, b and the source have %d, %d and %d messages, want 35, 2 and 26", a, b, from)
			}
		})
	}
}

func TestMoveSkipsUnacked(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	s.PublishBacklog(t, "from", 3)
	d := s.MustGet(t, "from")
	brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "from", move.Order{To: browse.Destination{Queue: "to"}}), move.Done, 2, 1)
	s.MustSettle(t, mq.Ack, d)
	s.Flush()
	testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "from") == 0 && s.ReadyCount(t, "to") == 2 })
}

func TestMoveRateLimitAndCancel(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		s.PublishBacklog(t, "from", 1000)
		m, began := h.Nodes[0].Mover(), time.Now()
		order := move.Order{Queue: h.Nodes[0].View().Queue("/", "from"), To: browse.Destination{Queue: "to"}, Rate: 100}
		number, err := m.Begin(&order)
		if err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "some messages to arrive", func() bool { return s.ReadyCount(t, "to") >= 50 })
		if took := time.Since(began); took < 200*time.Millisecond {
			t.Errorf("moved 50 messages in %v, faster than the limit of 100 per second", took)
		}
		if !m.Cancel(number) || m.Cancel(number+1) {
			t.Error("Cancel must succeed for this move and fail for an unknown one")
		}
		p := h.Nodes[0].AwaitMove(t, number)
		if to, from := s.ReadyCount(t, "to"), s.ReadyCount(t, "from"); p.State != move.Cancelled || to+from != 1000 || uint64(to) != p.Moved || from == 0 {
			t.Errorf("progress = %+v with %d messages moved and %d left, want a partial, cancelled move", p, to, from)
		}
		h.Nodes[0].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		_, err = m.Begin(&order)
		if err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the move to block on the alarm", func() bool { return m.All()[0].Waits == "low on disk" })
		if to := s.ReadyCount(t, "to"); uint64(to) != p.Moved {
			t.Errorf("%d messages moved during the alarm, want 0", uint64(to)-p.Moved)
		}
		h.Nodes[0].SetAlarm(mq.Alarm{})
		testwait.For(t, "the move to resume", func() bool { return m.All()[0].Moved > 0 })
		for range 3 {
			if _, err := m.Begin(&order); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := m.Begin(&order); err != move.ErrTooMany {
			t.Errorf("fifth concurrent move: err = %v, want ErrTooMany", err)
		}
	})
}

// A message may be removed while it is copied. That must not block the queue's other handovers.
func TestCopyOfPurgedMessagesFinishes(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 2, 1, brokertest.TinyMemory)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	for range brokertest.Iterations(20) {
		s.PublishBacklog(t, "from", 3000)
		h.AwaitPageOut(t)
		number, err := h.Nodes[0].Mover().Begin(&move.Order{Queue: h.Nodes[0].View().Queue("/", "from"), Copy: true, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		before := s.ReadyCount(t, "to")
		testwait.For(t, "the first copies", func() bool { return s.ReadyCount(t, "to") > before })
		s.MustChange(t, mq.QueuePurge{Name: "from"})
		if p := h.Nodes[0].AwaitMove(t, number); p.State != move.Done {
			t.Fatalf("progress = %+v, want state Done", p)
		}
	}
}

func TestStepOfMoveAwaitsOnlyCommits(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		s.PublishBacklog(t, "from", 1)
		time.Sleep(time.Second)

		began := time.Now()
		got, err := h.Nodes[1].Relocate(t.Context(), h.Nodes[1].View().Queue("/", "from"), false, false, browse.Destination{Queue: "to"}, []mq.Seq{1})
		if took := time.Since(began); err != nil || got.Moved != 1 || took >= 5*time.Millisecond {
			t.Errorf("got %+v, %v after %v of simulated time", got, err, took)
		}
	})
}

// Overlong names are rejected before they reach the log, which all replicas would have to read.
func TestMoveRejectsOverlongDestination(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.PublishBacklog(t, "from", 1)
	q, long := h.Nodes[0].View().Queue("/", "from"), strings.Repeat("x", 2000)
	for _, to := range []browse.Destination{{Queue: long}, {Exchange: long}, {Exchange: "amq.direct", Key: long}} {
		for _, isCopy := range []bool{false, true} {
			if got, err := h.Nodes[1].Relocate(t.Context(), q, false, isCopy, to, []mq.Seq{1}); err == nil {
				t.Errorf("copy=%v: got %+v, want an error", isCopy, got)
			}
		}
	}
	if n := s.ReadyCount(t, "from"); n != 1 {
		t.Errorf("%d messages ready, want 1", n)
	}
}

// One destination is on a crashed node, so it is unknown whether the copy arrived. The operation must finish
// once all other destinations have refused the copy.
func TestRefusedCopyFinishes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "there"})
		s.MustChange(t, mq.QueueBind{Queue: "full", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "there", Exchange: "amq.fanout"})
		s.PublishBacklog(t, "from", 1)
		_, incarnation := h.Nodes[2].Parts().Peers.Incarnation()
		resume := h.Nodes[2].Pause()
		number, err := h.Nodes[1].Mover().Begin(&move.Order{Queue: h.Nodes[1].View().Queue("/", "from"), Copy: true, To: browse.Destination{Exchange: "amq.fanout"}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.Crash(h.Nodes[2])
		resume()
		if _, err := h.Nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
			t.Fatal(err)
		}
		p := h.Nodes[1].AwaitMove(t, number)
		if p.Stayed != 1 || !strings.Contains(p.Reason, "full") {
			t.Errorf("progress = %+v, want 1 message refused by a full queue", p)
		}
	})
}

// One of the message's two destinations has already received it, so the message waits for capacity in the
// other.
func TestMoveOfBlockedMessageFinishes(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.ExchangeDeclare{Name: "both", Type: "fanout"},
			mq.QueueDeclare{Name: "from", Durable: true},
			mq.QueueDeclare{Name: "open", Durable: true},
			mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")},
			mq.QueueBind{Queue: "open", Exchange: "both"}, mq.QueueBind{Queue: "full", Exchange: "both"})
		s.PublishTo(t, "", "from", "m", -1)
		for attempt := range 2 {
			began := time.Now()
			p := h.Nodes[1].RunMove(t, "from", move.Order{Seqs: []mq.Seq{1}, To: browse.Destination{Exchange: "both"}})
			if took := time.Since(began); p.Stayed != 1 || took > time.Second {
				t.Errorf("attempt %d took %v and left %d messages (%s), want at most 1s and 1", attempt, took, p.Stayed, p.Reason)
			}
		}
	})
}

func TestFailedMoveKeepsRetryDelay(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delayed-retry-type", "all", "x-delayed-retry-min", int32(10_000))})
		s.PublishTo(t, "", "q", "m", -1)
		s.MustSettle(t, mq.Fail, s.MustGet(t, "q"))
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "q", move.Order{To: browse.Destination{Queue: "missing"}}), move.Failed, 0, 1)
		brokertest.AdvanceTime(9 * time.Second)
		brokertest.WantDelivered(t, in)
		brokertest.AdvanceTime(2 * time.Second)
		brokertest.WantDelivered(t, in, "m")
	})
}

func TestIfEmptyFailsDuringMove(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		s.PublishTo(t, "", "from", "m", -1)
		number, err := s.Node.Mover().Begin(&move.Order{Queue: s.Node.View().Queue("/", "from"), To: browse.Destination{Queue: "full"}})
		if err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(100 * time.Millisecond)
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "from", IfEmpty: true}); err == nil {
			t.Fatal("the queue was deleted as empty, with a message that no other queue has")
		}
		brokertest.WantMoved(t, s.Node.AwaitMove(t, number), move.Failed, 0, 1)
		s.MustDeclare(t, mq.QueueDeclare{Name: "open", Durable: true})
		brokertest.WantMoved(t, s.Node.RunMove(t, "from", move.Order{To: browse.Destination{Queue: "open"}}), move.Done, 1, 0)
		s.MustChange(t, mq.QueueDelete{Name: "from", IfEmpty: true})
	})
}

func TestRetryMovesOnlyScannedDeadLetters(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		s := h.Nodes[2].Connect(t)
		arrived := uint32(0)
		awaitDeadLetter := func() {
			s.Flush()
			arrived++
			testwait.For(t, "a dead letter", func() bool { return s.ReadyCount(t, "dead") == arrived })
		}
		reject := func(body string) {
			s.PublishWithHeaders(t, "", "q", body, nil)
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
			awaitDeadLetter()
		}
		reject("first")
		s.PublishWithHeaders(t, "", "dead", "forged", mq.Table{{Key: "x-death", Value: []any{brokertest.Args("queue", "q", "reason", "rejected")}}})
		awaitDeadLetter()
		s.PublishTo(t, "", "q", "expired", 0)
		awaitDeadLetter()
		reject("second")

		v := h.Nodes[1].View()
		queues := []*meta.Queue{v.Queue("/", "dead")}
		r := h.Nodes[1].Inbox().Scan(t.Context(), queues, address.DeadLetterTargets(v, slices.Values(queues)))[0]
		if !r.Complete || len(r.Groups) != 2 || r.Groups[0].Count != 2 || r.Groups[1].Reason != "expired" || r.Unverified != 1 {
			t.Fatalf("unexpected scan report %+v", r)
		}
		reject("later")
		retry := move.Order{Origin: true, DeadLetters: &r.Groups[0].DeadLetters}
		brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "dead", retry), move.Done, 2, 0)

		arrived -= 2
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q")) // the first is dead-lettered again
		awaitDeadLetter()
		brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "dead", retry), move.Done, 0, 0)
		if remaining, _ := s.Drain(t, "dead"); !slices.Equal(remaining, []string{"forged", "expired", "later", "first"}) {
			t.Errorf("the dead-letter queue has %q, want [forged expired later first]", remaining)
		}
	})
}
