package broker

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// deliveryCountHeaders returns x-delivery-count and x-acquired-count, or -1 for a missing header.
func deliveryCountHeaders(t *testing.T, d mq.Delivery) (failed, acquired int64) {
	t.Helper()
	p, err := format.Decode(d.Content)
	if err != nil {
		t.Fatal(err)
	}
	failed, acquired = -1, -1
	if v, ok := p.Headers.Get("x-delivery-count"); ok {
		failed = v.(int64)
	}
	if v, ok := p.Headers.Get("x-acquired-count"); ok {
		acquired = v.(int64)
	}
	return failed, acquired
}

func wantDeliveryCounts(t *testing.T, d mq.Delivery, failed, acquired int64) {
	t.Helper()
	if f, a := deliveryCountHeaders(t, d); f != failed || a != acquired {
		t.Fatalf("%q: x-delivery-count = %d, x-acquired-count = %d; want %d and %d", d.Content.Body(), f, a, failed, acquired)
	}
}

// awaitGet waits for the next message of "q" and gets it.
func (s *client) awaitGet(t *testing.T) (d mq.Delivery) {
	t.Helper()
	testwait.For(t, "a message", func() bool {
		var ok bool
		var err error
		if d, ok, err = s.Get(t.Context(), "q", false); err != nil {
			t.Fatal(err)
		}
		return ok
	})
	return d
}

// awaitQEmpty waits until "q" has no messages, including those that wait to be dead-lettered.
func (h *testCluster) awaitQEmpty(t *testing.T) {
	t.Helper()
	testwait.For(t, "the queue to be empty", func() bool {
		st, err := h.nodes[1].Stat(t.Context(), h.nodes[1].View().Queue("/", "q"))
		return err == nil && st.Ready+st.Unacked == 0
	})
}

func TestRejectCountsAsFailedAndNackDoesNot(t *testing.T) {
	for _, durable := range []bool{true, false} {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: args("x-delivery-limit", int32(2))})
		s.publishTo(t, "", "q", "m", -1)
		for _, step := range []struct {
			failed, acquired int64
			verdict          mq.Verdict
		}{{-1, -1, mq.Requeue}, {-1, 1, mq.Requeue}, {-1, 2, mq.Fail}, {1, 3, mq.Requeue}, {1, 4, mq.Fail}, {2, 5, mq.Fail}} {
			d := s.awaitGet(t)
			wantDeliveryCounts(t, d, step.failed, step.acquired)
			s.settle(t, step.verdict, d)
		}
		h.awaitQEmpty(t)
	}
}

func TestTooManyFailuresAreDeadLettered(t *testing.T) {
	h := newCluster(t, 3, 2)
	setUpDeadLettering(t, h, "x-delivery-limit", int32(1))
	s := h.nodes[2].open(t)
	s.publishTo(t, "", "q", "poison", -1)
	s.publishTo(t, "", "q", "good", -1)
	for range 2 {
		d := s.awaitGet(t)
		if string(d.Content.Body()) != "poison" {
			t.Fatalf("got %q, want the returned message first", d.Content.Body())
		}
		s.settle(t, mq.Fail, d)
		testwait.For(t, "the return to commit", func() bool { return h.nodes[0].Shard(1).Stat(h.nodes[0].View().Queue("/", "q").ID).Unacked == 0 })
	}
	testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
	letter := s.mustGet(t, "dead")
	wantDeath(t, letter, "q", address.DeliveryLimit, 1)
	wantDeliveryCounts(t, letter, -1, -1) // its queue counts no attempts
	d := s.awaitGet(t)
	if string(d.Content.Body()) != "good" {
		t.Fatalf("body = %q, want %q", d.Content.Body(), "good")
	}
	wantDeliveryCounts(t, d, -1, -1)
	s.settle(t, mq.Ack, d)
	h.awaitQEmpty(t)
}

func TestDeadLetterContinuesDeliveryCount(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[2].open(t)
	for name, next := range map[string]string{"work": "q", "q": "last"} {
		s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true, Args: args("x-delivery-limit", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", next)})
	}
	s.mustDeclare(t, mq.QueueDeclare{Name: "last", Durable: true, Args: args("x-delivery-limit", int32(1))})
	s.publishTo(t, "", "work", "m", -1)
	for _, step := range []struct {
		queue            string
		failed, acquired int64
		verdict          mq.Verdict
	}{{"work", -1, -1, mq.Fail}, {"work", 1, 1, mq.Fail}, {"q", 2, 2, mq.Requeue}, {"q", 2, 1, mq.Fail}, {"q", 3, 2, mq.Fail}, {"last", 4, 4, mq.Ack}} {
		testwait.For(t, "a message in "+step.queue, func() bool { return s.readyCount(t, step.queue) == 1 })
		d, _, err := s.Get(t.Context(), step.queue, false)
		if err != nil {
			t.Fatal(err)
		}
		wantDeliveryCounts(t, d, step.failed, step.acquired)
		s.settle(t, step.verdict, d)
	}
}

func TestNoDeliveryLimitWritesNoReturns(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	s.publishTo(t, "", "q", "m", -1)
	s.settle(t, mq.Requeue, s.awaitGet(t))
	d := s.awaitGet(t) // the delivered high-water mark is reserved at this point
	l := h.groups[1]
	l.mu.Lock()
	before := len(l.entries)
	l.mu.Unlock()
	for _, v := range []mq.Verdict{mq.Fail, mq.Requeue, mq.Fail} {
		s.settle(t, v, d)
		d = s.awaitGet(t)
		wantDeliveryCounts(t, d, -1, -1)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.entries) - before; n != 0 {
		t.Errorf("%d new log entries, want 0", n)
	}
}

func TestClientCloseCountsAsFailureButNodeCrashDoesNot(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		wantFailures := map[string]int64{"connection": 1, "node": -1}
		for name, endConsumer := range map[string]func(h *testCluster, s *client){
			"connection": func(_ *testCluster, s *client) { _ = s.Close() },
			"node": func(h *testCluster, _ *client) {
				h.crash(h.nodes[2])
				if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
					t.Error(err)
				}
			},
		} {
			h := newCluster(t, 3, 1)
			s, con := h.nodes[1].open(t), h.nodes[2].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(3))})
			in := newInbox()
			con.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
			for _, body := range []string{"a", "b", "c"} {
				s.publishTo(t, "", "q", body, -1)
			}
			testwait.For(t, "deliveries", func() bool { return len(in.all()) == 2 })
			endConsumer(h, con)
			testwait.For(t, "the requeue after the end of the consumer's "+name, func() bool { return s.readyCount(t, "q") == 3 })
			wantDeliveryCounts(t, s.awaitGet(t), wantFailures[name], 1)
			wantDeliveryCounts(t, s.awaitGet(t), wantFailures[name], 1)
			wantDeliveryCounts(t, s.awaitGet(t), -1, -1)
		}
	})
}

func TestDeliveryCountsSurviveLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(3))})
		s.publishTo(t, "", "q", "m", -1)
		for round := range int64(4) {
			d := s.awaitGet(t)
			failed := round
			if round == 0 {
				failed = -1
			}
			wantDeliveryCounts(t, d, failed, failed)
			s.settle(t, mq.Fail, d)
			testwait.For(t, "the return to commit", func() bool {
				st, err := h.nodes[2].Stat(t.Context(), h.nodes[2].View().Queue("/", "q"))
				return err == nil && st.Unacked == 0
			})
			h.restoreFromOwnSnapshot(1, h.nodes[(round+1)%2])
			h.setLeader(1, h.nodes[(round+1)%2])
		}
		h.awaitQEmpty(t)
	})
}

// The failure count is committed, and the leader steps down before the dead letter arrives.
func TestNewLeaderEnforcesDeliveryLimit(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h, "x-delivery-limit", int32(0))
		h.removeLeader(2)
		s := h.nodes[2].open(t)
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Fail, s.awaitGet(t))
		q := h.nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "the failure count to commit", func() bool { return h.nodes[0].state(t, 1).Queue(q).Note(1).Failed == 1 })
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.setLeader(1, h.nodes[1])
		h.setLeader(2, h.nodes[1])
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") >= 1 })
		wantDeath(t, s.mustGet(t, "dead"), "q", address.DeliveryLimit, 1)
		if n := len(in.all()); n != 0 {
			t.Fatalf("delivered %d more times, want 0", n)
		}
	})
}

// A return that is proposed twice or applied late counts once, and does not requeue a held message.
func TestRepeatedReturnCountsOnce(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(1000))})
		s.publishTo(t, "", "q", "m", -1)
		r := rand.New(rand.NewPCG(1, 7))
		l := h.groups[1]
		l.mu.Lock()
		l.shouldFail = func() bool { return r.IntN(4) == 0 }
		l.failAfterCommit = func() bool { return r.IntN(2) == 0 }
		l.mu.Unlock()
		for i := range int64(60) {
			d := s.awaitGet(t)
			want := i
			if i == 0 {
				want = -1
			}
			wantDeliveryCounts(t, d, want, want)
			if h.nodes[0].Shard(1).Stat(d.Queue).Unacked != 1 {
				t.Fatal("the message is both held and ready")
			}
			s.settle(t, mq.Fail, d)
		}
	})
}

func TestDeliveryLimitUnderRandomFaults(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const limit, n = 5, 60
		h := newCluster(t, 3, 1)
		pub, con := h.nodes[0].open(t), h.nodes[2].open(t)
		pub.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(limit))})
		r := rand.New(rand.NewPCG(1, 8))
		failRandomProposals(h, 9)
		for i := range n {
			pub.publishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		in, settled := newInbox(), 0
		con.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 7}, in)
		lastFailed, deliveryCounts := map[string]int64{}, map[string]int{}
		testwait.For(t, "every message to fail too often", func() bool {
			ds := in.all()
			for ; settled < len(ds); settled++ {
				body := string(ds[settled].Content.Body())
				failed, _ := deliveryCountHeaders(t, ds[settled])
				failed = max(failed, 0)
				if failed > limit || failed < lastFailed[body] {
					t.Fatalf("%s delivered with failure count %d; the previous count was %d", body, failed, lastFailed[body])
				}
				lastFailed[body] = failed
				deliveryCounts[body]++
				con.settle(t, mq.Fail, ds[settled])
				switch r.IntN(40) {
				case 0:
					h.setLeader(1, h.nodes[r.IntN(3)])
				case 1:
					h.disconnect(h.nodes[r.IntN(2)], h.nodes[2])
					h.reconnect(h.nodes[0], h.nodes[2])
					h.reconnect(h.nodes[1], h.nodes[2])
				}
			}
			st, err := h.nodes[1].Stat(t.Context(), h.nodes[1].View().Queue("/", "q"))
			return err == nil && st.Ready+st.Unacked == 0
		})
		// An earlier leader's count may commit after its successor has delivered the message with the previous
		// count. The last count seen may therefore be one too low, but no message may be removed early.
		for body, n := range deliveryCounts {
			if n <= limit {
				t.Errorf("%s was delivered %d times and is gone, %d failures are allowed", body, n, limit)
			}
		}
	})
}

func TestStaleReturnIgnored(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(9))})
	s.publishTo(t, "", "q", "m", -1)
	s.settle(t, mq.Fail, s.awaitGet(t))
	d := s.awaitGet(t)
	blocked, release := h.stallProposals(1)
	s.settle(t, mq.Requeue, d)
	<-blocked // the requeue is proposed but not committed
	shard := h.nodes[0].Shard(1)
	term, _ := shard.Leading()
	apply := func(old queue.Returned) {
		entry := queue.AppendReturn(queue.AppendEntry(nil, term, 0), old.Queue, []queue.Returned{old})
		shard.Apply([]peer.LogEntry{{Index: shard.Applied(), Term: term, Data: entry}})
	}
	for _, old := range []queue.Returned{{Queue: d.Queue, Seq: d.Seq, Failed: 1, Acquired: 1}, {Queue: d.Queue, Seq: 99, Acquired: 2}, {Queue: 99, Seq: 1, Acquired: 2}} {
		apply(old)
	}
	withdrawn := shard.Status(d.Queue).Withdrawn
	release()
	if withdrawn != 1 {
		t.Error("the message is ready before its return is committed")
	}
	wantDeliveryCounts(t, s.awaitGet(t), 1, 2)
	apply(queue.Returned{Queue: d.Queue, Seq: d.Seq, Failed: 1, Acquired: 2})
	if shard.Stat(d.Queue).Unacked != 1 || shard.Status(d.Queue).Returning != 0 {
		t.Error("a stale return requeued a held message")
	}
}
