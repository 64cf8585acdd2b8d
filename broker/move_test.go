package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// withNewestLevel raises a cluster to the highest feature level that its nodes support.
func (h *testCluster) withNewestLevel(t *testing.T) *testCluster {
	t.Helper()
	h.awaitLevels(t)
	h.raiseLevel(t)
	return h
}

// runMove executes a move order on a node and returns its final progress.
func (n *testNode) runMove(t *testing.T, queue string, o move.Order) move.Progress {
	t.Helper()
	o.Queue = n.View().Queue("/", queue)
	number, err := n.Mover().Begin(&o)
	if err != nil {
		t.Fatal(err)
	}
	return n.awaitMove(t, number)
}

func (n *testNode) awaitMove(t *testing.T, number uint64) (p move.Progress) {
	t.Helper()
	testwait.For(t, "the end of a move", func() bool {
		all := n.Mover().All()
		p = all[slices.IndexFunc(all, func(p move.Progress) bool { return p.Number == number })]
		return p.State != move.Running
	})
	return p
}

func wantMoved(t *testing.T, p move.Progress, state move.State, moved, stayed uint64) {
	t.Helper()
	if p.State != state || p.Moved != moved || p.Stayed != stayed {
		t.Fatalf("%s: %d of %d moved, %d stayed, %d taken: %s; want %s: %d moved, %d stayed", p.State, p.Moved, p.Total, p.Stayed, p.Taken, p.Reason, state, moved, stayed)
	}
}

func TestMoveDeadLettersToOrigin(t *testing.T) {
	h := newCluster(t, 3, 2).withNewestLevel(t)
	setUpDeadLettering(t, h)
	s := h.nodes[2].open(t)
	s.mustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "orders.#"})
	for range 3 { // repeated dead-lettering must not be mistaken for a cycle
		s.publishWithHeaders(t, "amq.topic", "orders.new", "m", nil)
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		s.Flush()
		testwait.For(t, "a dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
		wantMoved(t, h.nodes[1].runMove(t, "dead", move.Order{Origin: true}), move.Done, 1, 0)
		d := s.mustGet(t, "q")
		if x, key := string(d.Content.Exchange()), string(d.Content.RoutingKey()); x != "amq.topic" || key != "orders.new" || d.Redelivered {
			t.Errorf("exchange = %q, routing key = %q, redelivered = %v; want the original address, not redelivered", x, key, d.Redelivered)
		}
		wantDeath(t, d, "q", address.Rejected, 1)
		s.settle(t, mq.Discard, d)
		s.Flush()
		testwait.For(t, "a dead letter again", func() bool { return s.readyCount(t, "dead") == 1 })
		s.settle(t, mq.Ack, s.mustGet(t, "dead"))
		s.Flush()
	}
}

func TestMoveAcrossLeaderChanges(t *testing.T) {
	h := newPagingCluster(t, 3, 2, tinyMemory).withNewestLevel(t)
	h.awaitLeaders(t)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	v := h.nodes[0].View()
	from, to := v.Queue("/", "from"), v.Queue("/", "to")
	if from.Group == to.Group {
		t.Fatal("both queues are in one group")
	}
	const count = 10_000
	s.publishBacklog(t, "from", count)
	number, err := h.nodes[0].Mover().Begin(&move.Order{Queue: from, To: browse.Destination{Queue: "to"}})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 12 {
		before := s.readyCount(t, "to")
		testwait.For(t, "progress", func() bool { return s.readyCount(t, "to") > before || s.readyCount(t, "to") == count })
		h.setLeader(from.Group, h.nodes[i%3])
		if i%3 == 1 {
			h.setLeader(to.Group, h.nodes[(i+1)%3])
		}
	}
	wantMoved(t, h.nodes[0].awaitMove(t, number), move.Done, count, 0)
	testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "from") == 0 })
	got := browsedNumbers(t, h.nodes[2].browseAll(t, "to", browse.Query{Count: 500, BodyBytes: 8}))
	slices.Sort(got)
	wantRange(t, "moved", got, 0, count-1)
}

func TestMovedMessagesNotRedeliveredAfterLeaderCrash(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2).withNewestLevel(t)
		h.awaitLeaders(t)
		s := h.nodes[2].open(t)
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		// The moved messages fill the queue, which must still confirm their duplicates.
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true, Args: args("x-max-length", int32(100), "x-overflow", "reject-publish")})
		v := h.nodes[2].View()
		from, to := v.Queue("/", "from"), v.Queue("/", "to")
		s.publishBacklog(t, "from", 100)
		// The messages arrive, and their leader crashes before it gets the results.
		h.mu.Lock()
		first := true // the first batch's result makes the leader send the rest
		h.dropFrame = func(_, at mq.NodeID, frame []byte) bool {
			p := fields.Read(frame)
			if at != h.nodes[0].id || p.Byte() != peer.FrameResults || mq.GroupID(p.Uint()) != to.Group {
				return false
			}
			drop := !first
			first = false
			return drop
		}
		h.mu.Unlock()
		number, err := h.nodes[2].Mover().Begin(&move.Order{Queue: from, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		prober := h.nodes[0].open(t)
		testwait.For(t, "the messages to arrive", func() bool {
			// A request flushes the batches queued behind the unanswered ones.
			ctx, stop := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer stop()
			_, _ = prober.Change(ctx, mq.QueueDeclare{Name: "to", Passive: true})
			return s.readyCount(t, "to") == 100
		})
		h.mu.Lock()
		h.dropFrame = nil
		h.mu.Unlock()
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "from"}, in)
		h.crash(h.nodes[0])
		h.setLeader(from.Group, h.nodes[2])
		wantMoved(t, h.nodes[2].awaitMove(t, number), move.Done, 100, 0)
		if n := len(in.all()); n != 0 || s.readyCount(t, "to") != 100 || s.readyCount(t, "from") != 0 {
			t.Errorf("%d messages delivered, %d moved, %d left; want 0, 100, 0", n, s.readyCount(t, "to"), s.readyCount(t, "from"))
		}
	})
}

func TestRefusedMoveKeepsMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 2).withNewestLevel(t)
		h.awaitLeaders(t)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(3), "x-overflow", "reject-publish")})
		s.mustChange(t, mq.ExchangeDeclare{Name: "unbound", Type: "fanout"})
		s.publishBacklog(t, "from", 10)
		p := h.nodes[1].runMove(t, "from", move.Order{To: browse.Destination{Queue: "full"}})
		wantMoved(t, p, move.Done, 3, 7)
		if !strings.Contains(p.Reason, "full") {
			t.Errorf("reason = %q, want it to mention a full queue", p.Reason)
		}
		for _, to := range []browse.Destination{{Queue: "full"}, {Queue: "gone"}, {Exchange: "unbound"}, {Exchange: "gone"}} {
			if p := h.nodes[1].runMove(t, "from", move.Order{To: to}); p.State != move.Failed || p.Moved != 0 || p.Stayed != 7 || p.Reason == "" {
				t.Errorf("move to %+v = %+v, want a failure that leaves all 7 messages", to, p)
			}
		}
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "from", NoAck: true}, in)
		testwait.For(t, "the remaining messages", func() bool { return len(in.all()) == 7 })
		wantRange(t, "stayed", bodyNumbers(t, in.all()), 3, 9)
		for _, d := range in.all() {
			if d.Redelivered {
				t.Error("a message that was never delivered is flagged as redelivered")
			}
		}
	})
}

func TestCopyDeleteAndMoveToExchange(t *testing.T) {
	for _, durable := range []bool{true, false} {
		t.Run(fmt.Sprintf("durable=%v", durable), func(t *testing.T) {
			h := newCluster(t, 2, 2).withNewestLevel(t)
			h.awaitLeaders(t)
			s := h.nodes[0].open(t)
			for _, name := range []string{"from", "a", "b"} {
				s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: durable})
			}
			s.mustChange(t, mq.QueueBind{Queue: "a", Exchange: "amq.direct", RoutingKey: "k"}, mq.QueueBind{Queue: "b", Exchange: "amq.direct", RoutingKey: "k"})
			s.publishBacklog(t, "from", 30)
			other := h.nodes[1]
			wantMoved(t, other.runMove(t, "from", move.Order{Copy: true, To: browse.Destination{Queue: "a"}}), move.Done, 30, 0)
			wantMoved(t, other.runMove(t, "from", move.Order{Copy: true, To: browse.Destination{Queue: "a"}, Search: "7 "}), move.Done, 3, 0)
			wantMoved(t, other.runMove(t, "from", move.Order{Delete: true, Seqs: []mq.Seq{2, 1, 2}}), move.Done, 2, 0)
			p := other.runMove(t, "from", move.Order{To: browse.Destination{Exchange: "amq.direct", Key: "k"}, Seqs: []mq.Seq{1, 3, 4}})
			wantMoved(t, p, move.Done, 2, 0)
			if p.Taken != 1 {
				t.Errorf("Taken = %d, want 1", p.Taken)
			}
			if a, b, from := s.readyCount(t, "a"), s.readyCount(t, "b"), s.readyCount(t, "from"); a != 35 || b != 2 || from != 26 {
				t.Errorf("a, b and the source have %d, %d and %d messages, want 35, 2 and 26", a, b, from)
			}
		})
	}
}

func TestMoveSkipsUnacked(t *testing.T) {
	h := newCluster(t, 2, 1).withNewestLevel(t)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	s.publishBacklog(t, "from", 3)
	d := s.mustGet(t, "from")
	wantMoved(t, h.nodes[1].runMove(t, "from", move.Order{To: browse.Destination{Queue: "to"}}), move.Done, 2, 1)
	s.settle(t, mq.Ack, d)
	s.Flush()
	testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "from") == 0 && s.readyCount(t, "to") == 2 })
}

func TestMoveRateLimitAndCancel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1).withNewestLevel(t)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		s.publishBacklog(t, "from", 1000)
		m, began := h.nodes[0].Mover(), time.Now()
		order := move.Order{Queue: h.nodes[0].View().Queue("/", "from"), To: browse.Destination{Queue: "to"}, Rate: 100}
		number, err := m.Begin(&order)
		if err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "some messages to arrive", func() bool { return s.readyCount(t, "to") >= 50 })
		if took := time.Since(began); took < 200*time.Millisecond {
			t.Errorf("moved 50 messages in %v, faster than the limit of 100 per second", took)
		}
		if !m.Cancel(number) || m.Cancel(number+1) {
			t.Error("Cancel must succeed for this move and fail for an unknown one")
		}
		p := h.nodes[0].awaitMove(t, number)
		if to, from := s.readyCount(t, "to"), s.readyCount(t, "from"); p.State != move.Cancelled || to+from != 1000 || uint64(to) != p.Moved || from == 0 {
			t.Errorf("progress = %+v with %d messages moved and %d left, want a partial, cancelled move", p, to, from)
		}
		h.nodes[0].SetAlarm("low on disk")
		_, err = m.Begin(&order)
		if err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the move to block on the alarm", func() bool { return m.All()[0].Waits == "low on disk" })
		if to := s.readyCount(t, "to"); uint64(to) != p.Moved {
			t.Errorf("%d messages moved during the alarm, want 0", uint64(to)-p.Moved)
		}
		h.nodes[0].SetAlarm("")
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

func TestMoveRequiresFeatureLevel(t *testing.T) {
	h := buildCluster(t, 2, 1, 0, func(i int, o *Options) {
		if i == 1 {
			o.Level = meta.LevelMoves - 1
		}
	})
	h.withNewestLevel(t)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	s.publishBacklog(t, "from", 2)
	if p := h.nodes[0].runMove(t, "from", move.Order{To: browse.Destination{Queue: "to"}}); p.State != move.Failed || !strings.Contains(p.Reason, "all nodes") {
		t.Errorf("move with an older node = %+v, want a failure", p)
	}
	wantMoved(t, h.nodes[0].runMove(t, "from", move.Order{Copy: true, To: browse.Destination{Queue: "to"}}), move.Done, 2, 0)
}

// A message may be removed while it is copied. That must not block the queue's other handovers.
func TestCopyOfPurgedMessagesFinishes(t *testing.T) {
	h := newPagingCluster(t, 2, 1, tinyMemory)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	for range iterations(20) {
		s.publishBacklog(t, "from", 3000)
		h.awaitPageOut(t, 1)
		number, err := h.nodes[0].Mover().Begin(&move.Order{Queue: h.nodes[0].View().Queue("/", "from"), Copy: true, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		before := s.readyCount(t, "to")
		testwait.For(t, "the first copies", func() bool { return s.readyCount(t, "to") > before })
		s.mustChange(t, mq.QueuePurge{Name: "from"})
		if p := h.nodes[0].awaitMove(t, number); p.State != move.Done {
			t.Fatalf("progress = %+v, want state Done", p)
		}
	}
}

// Overlong names are rejected before they reach the log, which all replicas would have to read.
func TestMoveRejectsOverlongDestination(t *testing.T) {
	h := newCluster(t, 2, 1).withNewestLevel(t)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.publishBacklog(t, "from", 1)
	q, long := h.nodes[0].View().Queue("/", "from"), strings.Repeat("x", 2000)
	for _, to := range []browse.Destination{{Queue: long}, {Exchange: long}, {Exchange: "amq.direct", Key: long}} {
		for _, isCopy := range []bool{false, true} {
			if got, err := h.nodes[1].Relocate(t.Context(), q, false, isCopy, to, []mq.Seq{1}); err == nil {
				t.Errorf("copy=%v: got %+v, want an error", isCopy, got)
			}
		}
	}
	if n := s.readyCount(t, "from"); n != 1 {
		t.Errorf("%d messages ready, want 1", n)
	}
}

// One destination is on a crashed node, so it is unknown whether the copy arrived. The operation must finish
// once all other destinations have refused the copy.
func TestRefusedCopyFinishes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		h.nodes[2].open(t).mustDeclare(t, mq.QueueDeclare{Name: "there"})
		s.mustChange(t, mq.QueueBind{Queue: "full", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "there", Exchange: "amq.fanout"})
		s.publishBacklog(t, "from", 1)
		_, incarnation := h.nodes[2].peers.Incarnation()
		resume := h.nodes[2].pause()
		number, err := h.nodes[1].Mover().Begin(&move.Order{Queue: h.nodes[1].View().Queue("/", "from"), Copy: true, To: browse.Destination{Exchange: "amq.fanout"}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.crash(h.nodes[2])
		resume()
		if _, err := h.nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
			t.Fatal(err)
		}
		p := h.nodes[1].awaitMove(t, number)
		if p.Stayed != 1 || !strings.Contains(p.Reason, "full") {
			t.Errorf("progress = %+v, want 1 message refused by a full queue", p)
		}
	})
}

// One of the message's two destinations has already received it, so the message waits for capacity in the
// other.
func TestMoveOfBlockedMessageFinishes(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.ExchangeDeclare{Name: "both", Type: "fanout"},
			mq.QueueDeclare{Name: "from", Durable: true},
			mq.QueueDeclare{Name: "open", Durable: true},
			mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")},
			mq.QueueBind{Queue: "open", Exchange: "both"}, mq.QueueBind{Queue: "full", Exchange: "both"})
		s.publishTo(t, "", "from", "m", -1)
		for attempt := range 2 {
			began := time.Now()
			p := h.nodes[1].runMove(t, "from", move.Order{Seqs: []mq.Seq{1}, To: browse.Destination{Exchange: "both"}})
			if took := time.Since(began); p.Stayed != 1 || took > time.Second {
				t.Errorf("attempt %d took %v and left %d messages (%s), want at most 1s and 1", attempt, took, p.Stayed, p.Reason)
			}
		}
	})
}

func TestFailedMoveKeepsRetryDelay(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, in := h.nodes[0].open(t), newInbox()
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delayed-retry-type", "all", "x-delayed-retry-min", int32(10_000))})
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Fail, s.mustGet(t, "q"))
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		wantMoved(t, h.nodes[1].runMove(t, "q", move.Order{To: browse.Destination{Queue: "missing"}}), move.Failed, 0, 1)
		advanceTime(9 * time.Second)
		wantDelivered(t, in)
		advanceTime(2 * time.Second)
		wantDelivered(t, in, "m")
	})
}

func TestIfEmptyFailsDuringMove(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		s.publishTo(t, "", "from", "m", -1)
		number, err := s.node.Mover().Begin(&move.Order{Queue: s.node.View().Queue("/", "from"), To: browse.Destination{Queue: "full"}})
		if err != nil {
			t.Fatal(err)
		}
		advanceTime(100 * time.Millisecond)
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "from", IfEmpty: true}); err == nil {
			t.Fatal("the queue was deleted as empty, with a message that no other queue has")
		}
		wantMoved(t, s.node.awaitMove(t, number), move.Failed, 0, 1)
		s.mustDeclare(t, mq.QueueDeclare{Name: "open", Durable: true})
		wantMoved(t, s.node.runMove(t, "from", move.Order{To: browse.Destination{Queue: "open"}}), move.Done, 1, 0)
		s.mustChange(t, mq.QueueDelete{Name: "from", IfEmpty: true})
	})
}

func TestRetryMovesOnlyScannedDeadLetters(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2).withNewestLevel(t)
		setUpDeadLettering(t, h)
		s := h.nodes[2].open(t)
		arrived := uint32(0)
		awaitDeadLetter := func() {
			s.Flush()
			arrived++
			testwait.For(t, "a dead letter", func() bool { return s.readyCount(t, "dead") == arrived })
		}
		reject := func(body string) {
			s.publishWithHeaders(t, "", "q", body, nil)
			s.settle(t, mq.Discard, s.mustGet(t, "q"))
			awaitDeadLetter()
		}
		reject("first")
		s.publishWithHeaders(t, "", "dead", "forged", mq.Table{{Key: "x-death", Value: []any{args("queue", "q", "reason", "rejected")}}})
		awaitDeadLetter()
		s.publishTo(t, "", "q", "expired", 0)
		awaitDeadLetter()
		reject("second")

		v := h.nodes[1].View()
		queues := []*meta.Queue{v.Queue("/", "dead")}
		r := h.nodes[1].Inbox().Scan(t.Context(), queues, address.DeadLetterTargets(v, slices.Values(queues)))[0]
		if !r.Complete || len(r.Groups) != 2 || r.Groups[0].Count != 2 || r.Groups[1].Reason != "expired" || r.Unverified != 1 {
			t.Fatalf("unexpected scan report %+v", r)
		}
		reject("later")
		retry := move.Order{Origin: true, DeadLetters: &r.Groups[0].DeadLetters}
		wantMoved(t, h.nodes[1].runMove(t, "dead", retry), move.Done, 2, 0)

		arrived -= 2
		s.settle(t, mq.Discard, s.mustGet(t, "q")) // the first is dead-lettered again
		awaitDeadLetter()
		wantMoved(t, h.nodes[1].runMove(t, "dead", retry), move.Done, 0, 0)
		if remaining, _ := s.drain(t, "dead"); !slices.Equal(remaining, []string{"forged", "expired", "later", "first"}) {
			t.Errorf("the dead-letter queue has %q, want [forged expired later first]", remaining)
		}
	})
}
