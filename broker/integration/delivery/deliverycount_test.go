package delivery

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
)

func TestRejectCountsAsFailedAndNackDoesNot(t *testing.T) {
	for _, durable := range []bool{true, false} {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: brokertest.Args("x-delivery-limit", int32(2))})
		s.PublishTo(t, "", "q", "m", -1)
		for _, step := range []struct {
			failed, acquired int64
			verdict          mq.Verdict
		}{{-1, -1, mq.Requeue}, {-1, 1, mq.Requeue}, {-1, 2, mq.Fail}, {1, 3, mq.Requeue}, {1, 4, mq.Fail}, {2, 5, mq.Fail}} {
			d := s.AwaitGet(t)
			brokertest.WantDeliveryCounts(t, d, step.failed, step.acquired)
			s.MustSettle(t, step.verdict, d)
		}
		h.AwaitQEmpty(t)
	}
}

func TestTooManyFailuresAreDeadLettered(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	brokertest.SetUpDeadLettering(t, h, "x-delivery-limit", int32(1))
	s := h.Nodes[2].Connect(t)
	s.PublishTo(t, "", "q", "poison", -1)
	s.PublishTo(t, "", "q", "good", -1)
	for range 2 {
		d := s.AwaitGet(t)
		if string(d.Content.Body()) != "poison" {
			t.Fatalf("got %q, want the returned message first", d.Content.Body())
		}
		s.MustSettle(t, mq.Fail, d)
		testwait.For(t, "the return to commit", func() bool { return h.Nodes[0].Shard(1).Stat(h.Nodes[0].View().Queue("/", "q").ID).Unacked == 0 })
	}
	testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
	letter := s.MustGet(t, "dead")
	brokertest.WantDeath(t, letter, "q", address.DeliveryLimit, 1)
	brokertest.WantDeliveryCounts(t, letter, -1, -1) // its queue counts no attempts
	d := s.AwaitGet(t)
	if string(d.Content.Body()) != "good" {
		t.Fatalf("body = %q, want %q", d.Content.Body(), "good")
	}
	brokertest.WantDeliveryCounts(t, d, -1, -1)
	s.MustSettle(t, mq.Ack, d)
	h.AwaitQEmpty(t)
}

func TestDeadLetterContinuesDeliveryCount(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[2].Connect(t)
	for name, next := range map[string]string{"work": "q", "q": "last"} {
		s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true, Args: brokertest.Args("x-delivery-limit", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", next)})
	}
	s.MustDeclare(t, mq.QueueDeclare{Name: "last", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(1))})
	s.PublishTo(t, "", "work", "m", -1)
	for _, step := range []struct {
		queue            string
		failed, acquired int64
		verdict          mq.Verdict
	}{{"work", -1, -1, mq.Fail}, {"work", 1, 1, mq.Fail}, {"q", 2, 2, mq.Requeue}, {"q", 2, 1, mq.Fail}, {"q", 3, 2, mq.Fail}, {"last", 4, 4, mq.Ack}} {
		testwait.For(t, "a message in "+step.queue, func() bool { return s.ReadyCount(t, step.queue) == 1 })
		d, _, err := s.Get(t.Context(), step.queue, false)
		if err != nil {
			t.Fatal(err)
		}
		brokertest.WantDeliveryCounts(t, d, step.failed, step.acquired)
		s.MustSettle(t, step.verdict, d)
	}
}

func TestNoDeliveryLimitWritesNoReturns(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.PublishTo(t, "", "q", "m", -1)
	s.MustSettle(t, mq.Requeue, s.AwaitGet(t))
	d := s.AwaitGet(t) // the delivered high-water mark is reserved at this point
	l := h.Groups[1]
	l.Mu.Lock()
	before := len(l.Entries)
	l.Mu.Unlock()
	for _, v := range []mq.Verdict{mq.Fail, mq.Requeue, mq.Fail} {
		s.MustSettle(t, v, d)
		d = s.AwaitGet(t)
		brokertest.WantDeliveryCounts(t, d, -1, -1)
	}
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if n := len(l.Entries) - before; n != 0 {
		t.Errorf("%d new log entries, want 0", n)
	}
}

func TestClientCloseCountsAsFailureButNodeCrashDoesNot(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		wantFailures := map[string]int64{"connection": 1, "node": -1}
		for name, endConsumer := range map[string]func(h *brokertest.Cluster, s *brokertest.Client){
			"connection": func(_ *brokertest.Cluster, s *brokertest.Client) { _ = s.Close() },
			"node": func(h *brokertest.Cluster, _ *brokertest.Client) {
				h.Crash(h.Nodes[2])
				if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
					t.Error(err)
				}
			},
		} {
			h := brokertest.NewCluster(t, 3, 1)
			s, con := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(3))})
			in := brokertest.NewInbox()
			con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
			for _, body := range []string{"a", "b", "c"} {
				s.PublishTo(t, "", "q", body, -1)
			}
			testwait.For(t, "deliveries", func() bool { return len(in.All()) == 2 })
			endConsumer(h, con)
			testwait.For(t, "the requeue after the end of the consumer's "+name, func() bool { return s.ReadyCount(t, "q") == 3 })
			brokertest.WantDeliveryCounts(t, s.AwaitGet(t), wantFailures[name], 1)
			brokertest.WantDeliveryCounts(t, s.AwaitGet(t), wantFailures[name], 1)
			brokertest.WantDeliveryCounts(t, s.AwaitGet(t), -1, -1)
		}
	})
}

func TestDeliveryCountsSurviveLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(3))})
		s.PublishTo(t, "", "q", "m", -1)
		for round := range int64(4) {
			d := s.AwaitGet(t)
			failed := round
			if round == 0 {
				failed = -1
			}
			brokertest.WantDeliveryCounts(t, d, failed, failed)
			s.MustSettle(t, mq.Fail, d)
			testwait.For(t, "the return to commit", func() bool {
				st, err := h.Nodes[2].Stat(t.Context(), h.Nodes[2].View().Queue("/", "q"))
				return err == nil && st.Unacked == 0
			})
			h.RestoreFromOwnSnapshot(1, h.Nodes[(round+1)%2])
			h.SetLeader(1, h.Nodes[(round+1)%2])
		}
		h.AwaitQEmpty(t)
	})
}

// The failure count is committed, and the leader steps down before the dead letter arrives.
func TestNewLeaderEnforcesDeliveryLimit(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h, "x-delivery-limit", int32(0))
		h.RemoveLeader(2)
		s := h.Nodes[2].Connect(t)
		s.PublishTo(t, "", "q", "m", -1)
		s.MustSettle(t, mq.Fail, s.AwaitGet(t))
		q := h.Nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "the failure count to commit", func() bool { return h.Nodes[0].State(t, 1).Queue(q).Note(1).Failed == 1 })
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.SetLeader(1, h.Nodes[1])
		h.SetLeader(2, h.Nodes[1])
		testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") >= 1 })
		brokertest.WantDeath(t, s.MustGet(t, "dead"), "q", address.DeliveryLimit, 1)
		if n := len(in.All()); n != 0 {
			t.Fatalf("delivered %d more times, want 0", n)
		}
	})
}

// A return that is proposed twice or applied late counts once, and does not requeue a held message.
func TestRepeatedReturnCountsOnce(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(1000))})
		s.PublishTo(t, "", "q", "m", -1)
		r := rand.New(rand.NewPCG(1, 7))
		l := h.Groups[1]
		l.Mu.Lock()
		l.ShouldFail = func() bool { return r.IntN(4) == 0 }
		l.FailAfterCommit = func() bool { return r.IntN(2) == 0 }
		l.Mu.Unlock()
		for i := range int64(60) {
			d := s.AwaitGet(t)
			want := i
			if i == 0 {
				want = -1
			}
			brokertest.WantDeliveryCounts(t, d, want, want)
			if h.Nodes[0].Shard(1).Stat(d.Queue).Unacked != 1 {
				t.Fatal("the message is both held and ready")
			}
			s.MustSettle(t, mq.Fail, d)
		}
	})
}

func TestDeliveryLimitUnderRandomFaults(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const limit, n = 5, 60
		h := brokertest.NewCluster(t, 3, 1)
		pub, con := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t)
		pub.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(limit))})
		r := rand.New(rand.NewPCG(1, 8))
		brokertest.FailRandomProposals(h, 9)
		for i := range n {
			pub.PublishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		in, settled := brokertest.NewInbox(), 0
		con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 7}, in)
		lastFailed, deliveryCounts := map[string]int64{}, map[string]int{}
		testwait.For(t, "every message to fail too often", func() bool {
			ds := in.All()
			for ; settled < len(ds); settled++ {
				body := string(ds[settled].Content.Body())
				failed, _ := brokertest.DeliveryCountHeaders(t, ds[settled])
				failed = max(failed, 0)
				if failed > limit || failed < lastFailed[body] {
					t.Fatalf("%s delivered with failure count %d; the previous count was %d", body, failed, lastFailed[body])
				}
				lastFailed[body] = failed
				deliveryCounts[body]++
				con.MustSettle(t, mq.Fail, ds[settled])
				switch r.IntN(40) {
				case 0:
					h.SetLeader(1, h.Nodes[r.IntN(3)])
				case 1:
					h.Disconnect(h.Nodes[r.IntN(2)], h.Nodes[2])
					h.Reconnect(h.Nodes[0], h.Nodes[2])
					h.Reconnect(h.Nodes[1], h.Nodes[2])
				}
			}
			st, err := h.Nodes[1].Stat(t.Context(), h.Nodes[1].View().Queue("/", "q"))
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
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(9))})
	s.PublishTo(t, "", "q", "m", -1)
	s.MustSettle(t, mq.Fail, s.AwaitGet(t))
	d := s.AwaitGet(t)
	blocked, release := h.StallProposals(1)
	s.MustSettle(t, mq.Requeue, d)
	<-blocked // the requeue is proposed but not committed
	shard := h.Nodes[0].Shard(1)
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
	brokertest.WantDeliveryCounts(t, s.AwaitGet(t), 1, 2)
	apply(queue.Returned{Queue: d.Queue, Seq: d.Seq, Failed: 1, Acquired: 2})
	if shard.Stat(d.Queue).Unacked != 1 || shard.Status(d.Queue).Returning != 0 {
		t.Error("a stale return requeued a held message")
	}
}
