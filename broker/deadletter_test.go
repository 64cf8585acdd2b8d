package broker

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"warren/broker/route/address"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// setUpDeadLettering declares "q" in group 1 and "dead" in group 2. The dead letters of "q" go to "dead"
// through the exchange "dlx".
func setUpDeadLettering(t *testing.T, h *testCluster, extraArgs ...any) {
	t.Helper()
	h.awaitLeaders(t)
	first, second := h.nodes[0].open(t), h.nodes[1].open(t)
	first.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(append(extraArgs, "x-dead-letter-exchange", "dlx")...)})
	second.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
	for _, op := range []mq.Op{mq.ExchangeDeclare{Name: "dlx", Type: "fanout", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "dlx"}} {
		if _, err := first.Change(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	v := h.nodes[0].View()
	if q, dead := v.Queue("/", "q"), v.Queue("/", "dead"); q.Group == dead.Group {
		t.Fatalf("both queues are in group %d", q.Group)
	}
}

// awaitLeaders waits until every node knows the groups' leaders, so that it places queues in the groups that
// it leads.
func (h *testCluster) awaitLeaders(t *testing.T) {
	t.Helper()
	testwait.For(t, "leaders", func() bool {
		for g := range h.groups {
			for _, n := range h.nodes {
				if _, _, known := n.Leader(g); !known {
					return false
				}
			}
		}
		return true
	})
}

// lastDeath returns the newest x-death entry of a delivery.
func lastDeath(t *testing.T, d mq.Delivery) mq.Table {
	t.Helper()
	p, err := format.Decode(d.Content)
	if err != nil {
		t.Fatal(err)
	}
	v, _ := p.Headers.Get("x-death")
	all, _ := v.([]any)
	if len(all) == 0 {
		t.Fatalf("no x-death in %v", p.Headers)
	}
	return all[0].(mq.Table)
}

func wantDeath(t *testing.T, d mq.Delivery, queue string, reason address.Reason, count int64) {
	t.Helper()
	got := lastDeath(t, d)
	n, _ := got.Int("count")
	gotQueue, _ := got.String("queue")
	gotReason, _ := got.String("reason")
	if n != count || gotQueue != queue || gotReason != string(reason) {
		t.Fatalf("x-death = %v; want count %d, queue %s, reason %s", got, count, queue, reason)
	}
}

func TestDeadLetterToOtherGroup(t *testing.T) {
	for home := range 3 {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		s := h.nodes[home].open(t)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		for i := range 6 {
			s.publishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		settled := 0
		testwait.For(t, "all deliveries", func() bool {
			for ; settled < len(in.all()); settled++ { // a rejection returns credit
				s.settle(t, mq.Discard, in.all()[settled])
			}
			return settled == 6
		})
		testwait.For(t, "dead letters", func() bool { return s.readyCount(t, "dead") == 6 })
		for i := range 6 {
			d := s.mustGet(t, "dead")
			if string(d.Content.Body()) != strconv.Itoa(i) || string(d.Content.Exchange()) != "dlx" || string(d.Content.RoutingKey()) != "q" || d.Redelivered {
				t.Fatalf("unexpected dead letter %q with exchange %q, routing key %q, redelivered=%v", d.Content.Body(), d.Content.Exchange(), d.Content.RoutingKey(), d.Redelivered)
			}
			wantDeath(t, d, "q", address.Rejected, 1)
		}
		testwait.For(t, "the originals to be removed", func() bool {
			st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "q"))
			return err == nil && st.Ready == 0 && st.Unacked == 0
		})
	}
}

func TestRejectedByGetIsDeadLettered(t *testing.T) {
	h := newCluster(t, 3, 2)
	setUpDeadLettering(t, h)
	s := h.nodes[2].open(t)
	s.publishTo(t, "", "q", "m", -1)
	s.settle(t, mq.Discard, s.mustGet(t, "q"))
	testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
}

func TestExpiredAndOverflowingAreDeadLettered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h, "x-max-length", int32(1))
		s := h.nodes[2].open(t)
		s.publishTo(t, "", "q", "one too many", -1)
		s.publishTo(t, "", "q", "short-lived", 30)
		testwait.For(t, "dead letters", func() bool { return s.readyCount(t, "dead") == 2 })
		d := s.mustGet(t, "dead")
		wantDeath(t, d, "q", address.MaxLength, 1)
		d = s.mustGet(t, "dead")
		wantDeath(t, d, "q", address.TimedOut, 1)
	})
}

func TestTransientQueueDeadLetters(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[2].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "dead"})
	h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "q",
		Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	s.publishTo(t, "", "q", "m", -1)
	s.settle(t, mq.Discard, s.mustGet(t, "q"))
	testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
	if d := s.mustGet(t, "dead"); string(d.Content.RoutingKey()) != "dead" || string(d.Content.Exchange()) != "" {
		t.Fatalf("exchange = %q, routing key = %q, want the default exchange and key dead", d.Content.Exchange(), d.Content.RoutingKey())
	}
}

func TestUnroutableDeadLetterDropped(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for _, exchange := range []string{"nope", "amq.direct"} {
			h := newCluster(t, 3, 1)
			s := h.nodes[1].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", exchange, "x-message-ttl", int32(1))})
			s.publishTo(t, "", "q", "m", -1)
			testwait.For(t, "the message to be removed", func() bool {
				st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "q"))
				return err == nil && st.Ready == 0 && st.Unacked == 0
			})
			if n := h.nodes[0].Shard(1).Stats().DeadLettered; n != 0 {
				t.Fatalf("DeadLettered = %d, want 0", n)
			}
		}
	})
}

func TestDeletedAndPurgedAreNotDeadLettered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true, Args: args("x-dead-letter-exchange", "dlx", "x-message-ttl", int32(1))})
		s.publishTo(t, "", "q", "purged", -1)
		if _, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil {
			t.Fatal(err)
		}
		s.publishTo(t, "", "q", "deleted", -1)
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
			t.Fatal(err)
		}
		s.publishTo(t, "", "other", "expired", -1)
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") > 0 })
		if d := s.mustGet(t, "dead"); string(d.Content.Body()) != "expired" || s.readyCount(t, "dead") != 0 {
			t.Fatalf("%q is among the dead letters", d.Content.Body())
		}
	})
}

func TestOriginalKeptUntilDeadLetterCommits(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		h.removeLeader(2)
		s := h.nodes[2].open(t)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishTo(t, "", "q", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		s.settle(t, mq.Discard, in.all()[0])
		s.publishTo(t, "", "q", "next", -1)
		testwait.For(t, "the next delivery", func() bool { return len(in.all()) == 2 })
		// The destination group has no leader. The source leader, which alone knows of the reject, steps down, so
		// the message is redelivered.
		h.setLeader(1, h.nodes[1])
		s.settle(t, mq.Ack, in.all()[1])
		testwait.For(t, "redelivery", func() bool { return len(in.all()) == 3 })
		redelivery := in.all()[2]
		if string(redelivery.Content.Body()) != "m" || !redelivery.Redelivered {
			t.Fatalf("got %q, redelivered=%v; want m, redelivered", redelivery.Content.Body(), redelivery.Redelivered)
		}
		s.settle(t, mq.Discard, redelivery)
		h.setLeader(2, h.nodes[2])
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") >= 1 })
	})
}

// As after a cluster restart: a new leader finds expired messages while the dead-letter group has no leader.
func TestExpiredCountedUntilDeadLettered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		s := h.nodes[2].open(t)
		h.removeLeader(2)
		const n = 100
		for i := range n {
			s.publishTo(t, "", "q", strconv.Itoa(i), 1)
		}
		h.setLeader(1, h.nodes[1])
		testwait.For(t, "expiry", func() bool { return h.nodes[1].Shard(1).Stats().Expired == n })
		if got := s.readyCount(t, "q"); got != n {
			t.Errorf("ready = %d while the dead letters are pending, want %d", got, n)
		}
		if d, ok, err := s.Get(t.Context(), "q", true); ok || err != nil {
			t.Errorf("Get = %q, %v; want no expired message", d.Content.Body(), err)
		}
		h.setLeader(2, h.nodes[2])
		testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
		if got := s.readyCount(t, "dead"); got != n {
			t.Errorf("%d of %d dead letters arrived", got, n)
		}
	})
}

// removeLeader leaves a group without a leader.
func (h *testCluster) removeLeader(g mq.GroupID) {
	l := h.groups[g]
	l.mu.Lock()
	old := l.leader
	l.leader = ""
	l.mu.Unlock()
	h.node(old).Shard(g).Follow()
}

func TestDeadLettersArriveOnceUnderLeaderChanges(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		pub, con := h.nodes[1].open(t), h.nodes[2].open(t)
		in, acks := newInbox(), newConfirms()
		con.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		r := rand.New(rand.NewPCG(3, 4))
		const n = 300
		settled := 0
		reject := func() {
			for ds := in.all(); settled < len(ds); settled++ {
				con.settle(t, mq.Discard, ds[settled])
			}
		}
		for i := range n {
			pub.mustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
			switch r.IntN(40) {
			case 0:
				h.setLeader(1, h.nodes[r.IntN(3)])
			case 1:
				h.setLeader(2, h.nodes[r.IntN(3)])
			case 2:
				a, b := h.nodes[r.IntN(2)], h.nodes[2]
				h.disconnect(a, b)
				h.reconnect(a, b)
			}
			reject()
		}
		dead, arrived := newInbox(), map[string]bool{}
		pub.mustConsume(t, mq.ConsumeSpec{Queue: "dead", NoAck: true}, dead)
		testwait.For(t, "all dead letters", func() bool {
			reject()
			for _, d := range dead.all() {
				arrived[string(d.Content.Body())] = true
			}
			return len(arrived) == n
		})
		testwait.For(t, "the originals to be removed", func() bool {
			reject()
			st, err := pub.node.Stat(t.Context(), pub.node.View().Queue("/", "q"))
			return err == nil && st.Ready == 0 && st.Unacked == 0
		})
		if got := len(dead.all()); got != n {
			t.Errorf("%d dead letters of %d messages", got, n)
		}
	})
}

func TestDeadLettersArriveOnceAfterLeaderCrash(t *testing.T) {
	h := newCluster(t, 3, 2)
	setUpDeadLettering(t, h, "x-message-ttl", int32(1))
	s := h.nodes[1].open(t)
	acks := newConfirms()
	for i := range 200 {
		s.mustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
		if i == 100 {
			h.crash(h.nodes[0])
			h.setLeader(mq.MetadataGroup, h.nodes[1])
			h.setLeader(1, h.nodes[2])
		}
	}
	testwait.For(t, "all confirms", func() bool { return acks.count() == 200 })
	dead, arrived := newInbox(), map[string]bool{}
	s.mustConsume(t, mq.ConsumeSpec{Queue: "dead", NoAck: true}, dead)
	testwait.For(t, "all dead letters", func() bool {
		for _, d := range dead.all() {
			arrived[string(d.Content.Body())] = true
		}
		return len(arrived) == 200
	})
	testwait.For(t, "the originals to be removed", func() bool {
		st, err := s.node.Stat(t.Context(), s.node.View().Queue("/", "q"))
		return err == nil && st.Ready == 0 && st.Unacked == 0
	})
	if got := len(dead.all()); got != 200 {
		t.Errorf("%d dead letters of 200 messages", got)
	}
}

func TestExpiryCycleEnds(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		h.awaitLeaders(t)
		for i, to := range []string{"b", "a"} {
			h.nodes[i].open(t).mustDeclare(t, mq.QueueDeclare{Name: []string{"a", "b"}[i], Durable: true,
				Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", to, "x-message-ttl", int32(5))})
		}
		s := h.nodes[2].open(t)
		s.publishTo(t, "", "a", "m", -1)
		testwait.For(t, "both expiries", func() bool {
			return h.nodes[0].Shard(1).Stats().Expired == 1 && h.nodes[1].Shard(2).Stats().Expired == 1
		})
		testwait.For(t, "both queues to be empty", func() bool {
			for _, name := range []string{"a", "b"} {
				q := s.node.View().Queue("/", name)
				if st, err := s.node.Stat(t.Context(), q); err != nil || st.Ready+st.Unacked > 0 {
					return false
				}
			}
			return true
		})
	})
}

func TestCycleWithRejectContinues(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "work", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "wait")})
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "wait", Durable: true,
			Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "work", "x-message-ttl", int32(2))})
		s.publishTo(t, "", "work", "m", -1)
		for round := range int64(4) {
			testwait.For(t, "the message to be requeued", func() bool { return s.readyCount(t, "work") == 1 })
			d := s.mustGet(t, "work")
			if round > 0 {
				wantDeath(t, d, "wait", address.TimedOut, round)
			}
			s.settle(t, mq.Discard, d)
		}
	})
}

func TestSingleActiveNotBlockedByPendingDeadLetter(t *testing.T) {
	h := newCluster(t, 3, 2)
	setUpDeadLettering(t, h, "x-single-active-consumer", true)
	h.removeLeader(2)
	s := h.nodes[2].open(t)
	first, second := newInbox(), newInbox()
	id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, first)
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, second)
	s.publishTo(t, "", "q", "rejected", -1)
	testwait.For(t, "delivery", func() bool { return len(first.all()) == 1 })
	s.settle(t, mq.Discard, first.all()[0])
	if err := s.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	s.publishTo(t, "", "q", "next", -1)
	testwait.For(t, "delivery to the next consumer", func() bool { return len(second.all()) == 1 })
	if b := second.all()[0].Content.Body(); string(b) != "next" {
		t.Fatalf("body = %q, want %q", b, "next")
	}
}

// The first leader sends the dead letter and steps down before the original is removed. The next leader finds
// the original expired and sends it again.
func TestDeadLetterSentByTwoLeadersArrivesOnce(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.nodes[2].open(t)
		l := h.groups[1]
		l.mu.Lock()
		enqueued := false
		l.shouldFail = func() bool { // fail everything after the enqueue, including the removal
			fail := enqueued
			enqueued = true
			return fail
		}
		l.mu.Unlock()
		s.publishTo(t, "", "q", "m", -1)
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
		h.setLeader(1, h.nodes[1])
		l.mu.Lock()
		l.shouldFail = nil
		l.mu.Unlock()
		testwait.For(t, "the original to be removed", func() bool {
			st, err := s.node.Stat(t.Context(), s.node.View().Queue("/", "q"))
			return err == nil && st.Ready == 0 && st.Unacked == 0
		})
		if got := s.getAll(t, "dead"); len(got) != 1 {
			t.Errorf("dead letters = %q, want exactly one", got)
		}
	})
}
