package broker

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"warren/broker/route/address"
	"warren/broker/shard"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

const hourMs = int32(3600_000)

func (s *client) declareDelayedRetry(t *testing.T, durable bool, kind string, minMs, maxMs int32, more ...any) {
	t.Helper()
	a := args(append([]any{arguments.RetryType, kind, arguments.RetryMin, minMs, arguments.RetryMax, maxMs}, more...)...)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: a})
}

// delayedCount returns the number of delayed messages of "q", if n is its leader.
func (n *testNode) delayedCount() int {
	q := n.View().Queue("/", "q")
	return n.Shard(q.Group).Status(q.ID).Delayed
}

func (n *testNode) awaitDelayed(t *testing.T, want int) {
	t.Helper()
	testwait.For(t, strconv.Itoa(want)+" delayed messages", func() bool { return n.delayedCount() == want })
}

func (s *client) wantNoReadyMessage(t *testing.T) {
	t.Helper()
	if d, ok, err := s.Get(t.Context(), "q", true); ok || err != nil {
		t.Fatalf("Get = %q, %v, want no message", d.Content.Body(), err)
	}
}

func TestDelayedRetryTypes(t *testing.T) {
	for _, c := range []struct {
		kind                         string
		delaysRejected, delaysOthers bool // whether rejected messages, and messages returned in other ways, are delayed
	}{{"all", true, true}, {"failed", true, false}, {"returned", false, true}, {"disabled", false, false}} {
		for _, durable := range []bool{true, false} {
			for name, end := range map[string]func(*client, mq.Delivery){
				"reject":               func(s *client, d mq.Delivery) { s.settle(t, mq.Fail, d) },
				"nack":                 func(s *client, d mq.Delivery) { s.settle(t, mq.Requeue, d) },
				"the consumer's end":   func(s *client, _ mq.Delivery) { _ = s.Close() },
				"reject without limit": func(s *client, d mq.Delivery) { s.settle(t, mq.Fail, d) },
			} {
				wantDelayed := c.delaysRejected
				if name == "nack" {
					wantDelayed = c.delaysOthers
				}
				t.Run(c.kind+" after "+name+"/durable="+strconv.FormatBool(durable), func(t *testing.T) {
					h := newCluster(t, 1, 1)
					s, con := h.nodes[0].open(t), h.nodes[0].open(t)
					limit := int32(5)
					if name == "reject without limit" {
						limit = -1
					}
					s.declareDelayedRetry(t, durable, c.kind, hourMs, hourMs, "x-delivery-limit", limit)
					s.publishTo(t, "", "q", "m", -1)
					end(con, con.awaitGet(t))
					if !wantDelayed {
						if d := s.awaitGet(t); !d.Redelivered {
							t.Error("redelivered = false, want true")
						}
						return
					}
					h.nodes[0].awaitDelayed(t, 1)
					s.wantNoReadyMessage(t)
					st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "q"))
					if err != nil || st.Ready != 0 || st.Unacked != 1 {
						t.Errorf("Stat = %+v, %v, want 0 ready and 1 unacked", st, err)
					}
				})
			}
		}
	}
}

func TestDelayedRetryArgumentValidation(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	for _, c := range []struct {
		key  string
		v    any
		want string
	}{
		{arguments.RetryType, "Failed", "invalid_delayed_retry_type"},
		{arguments.RetryType, int32(1), "{unacceptable_type,signedint}"},
		{arguments.RetryMin, int32(-1), "{value_negative,-1}"},
		{arguments.RetryMax, "1", "\"expected integer, got longstr\""},
	} {
		_, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Durable: true, Args: args(c.key, c.v)})
		wantErrorText(t, err, "PRECONDITION_FAILED - invalid arg '"+c.key+"' for queue 'q' in vhost '/': "+c.want)
	}
}

func TestDelayedRetryKeepsPosition(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const delay = 300 * time.Millisecond
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.declareDelayedRetry(t, true, "all", int32(delay.Milliseconds()), int32(delay.Milliseconds()))
		for _, body := range []string{"a", "b", "c"} {
			s.publishTo(t, "", "q", body, -1)
		}
		a := s.awaitGet(t)
		start := time.Now().Truncate(time.Millisecond) // the broker's clock resolution
		s.settle(t, mq.Fail, a)
		if d := s.awaitGet(t); string(d.Content.Body()) != "b" {
			t.Fatalf("got %q while message a is delayed, want b", d.Content.Body())
		}
		testwait.For(t, "message a to be ready", func() bool { return s.readyCount(t, "q") == 2 })
		if took := time.Since(start); took < delay {
			t.Errorf("delayed for only %v", took)
		}
		d := s.awaitGet(t)
		if string(d.Content.Body()) != "a" || !d.Redelivered {
			t.Fatalf("got %q, redelivered=%v; want a, redelivered", d.Content.Body(), d.Redelivered)
		}
		wantDeliveryCounts(t, d, 1, 1)
	})
}

func TestDelayedRetryDeliveredToConsumer(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.declareDelayedRetry(t, true, "returned", 20, 20)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishTo(t, "", "q", "m", -1)
		for n := range 3 {
			testwait.For(t, "delivery", func() bool { return len(in.all()) == n+1 })
			s.settle(t, mq.Requeue, in.all()[n])
		}
	})
}

func TestDelayedRetryKeepsDueTimeAcrossLeaders(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const delay = 1500 * time.Millisecond
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.declareDelayedRetry(t, true, "failed", int32(delay.Milliseconds()), hourMs)
		s.publishTo(t, "", "q", "m", -1)
		d := s.awaitGet(t)
		start := time.Now().Truncate(time.Millisecond) // the broker's clock resolution
		s.settle(t, mq.Fail, d)
		h.nodes[0].awaitDelayed(t, 1)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		for _, n := range []int{1, 0, 1} {
			h.restoreFromOwnSnapshot(1, h.nodes[n])
			h.setLeader(1, h.nodes[n])
			h.nodes[n].awaitDelayed(t, 1)
		}
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		if took := time.Since(start); took < delay || took > 3*delay {
			t.Errorf("delayed for %v, want one to three times the configured delay", took)
		}
		wantDeliveryCounts(t, in.all()[0], 1, 1)
	})
}

// By the new leader's clock the message is not due, but a client holds it.
func TestHeldMessageNotDelayedByNewLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 3, 1, 0, func(i int, o *Options) {
			if i == 1 { // this node's clock is slow
				o.NowMs = func() int64 { return time.Now().UnixMilli() - int64(hourMs) }
			}
		})
		s := h.nodes[2].open(t)
		s.declareDelayedRetry(t, true, "all", 20, 20)
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Fail, s.awaitGet(t))
		d := s.awaitGet(t)
		slowClockShard := h.nodes[1].Shard(1)
		h.setLeader(1, h.nodes[1])
		testwait.For(t, "dispatch", func() bool { st := slowClockShard.Status(d.Queue); return st.Open && st.Known })
		if st := slowClockShard.Stat(d.Queue); st.Unacked != 1 || h.nodes[1].delayedCount() != 0 {
			t.Fatalf("Stat = %+v with %d delayed messages, want 1 unacked and none delayed", st, h.nodes[1].delayedCount())
		}
		s.settle(t, mq.Ack, d)
		h.awaitQEmpty(t)
	})
}

func TestDelayedRetryPolicy(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Fail, s.awaitGet(t))
		d := s.awaitGet(t)
		h.administer(policyOf("q", "delayed-retry-type", "failed", "delayed-retry-min", int64(hourMs)))
		s.settle(t, mq.Fail, d)
		h.nodes[0].awaitDelayed(t, 1)
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"}) // delayed messages stay delayed
		h.setLeader(1, h.nodes[1])
		h.nodes[1].awaitDelayed(t, 1)
		s.wantNoReadyMessage(t)
	})
}

func TestPurgeRemovesDelayedRetries(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.declareDelayedRetry(t, true, "all", hourMs, hourMs)
		for i := range 128 {
			s.publishTo(t, "", "q", strconv.Itoa(i), -1)
			s.settle(t, mq.Fail, s.awaitGet(t))
		}
		h.nodes[0].awaitDelayed(t, 128)
		s.publishTo(t, "", "q", "ready", -1)
		r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
		if err != nil || r.Messages != 128+1 {
			t.Fatalf("purge = %d, %v, want 129, nil", r.Messages, err)
		}
		h.awaitQEmpty(t)
		shard := h.nodes[0].Shard(1)
		testwait.For(t, "the retry state to be freed", func() bool {
			st := shard.Status(h.nodes[0].View().Queue("/", "q").ID)
			return st.Delayed == 0 && st.RetryAtMs == 0
		})
	})
}

func TestDelayedRetriesCountForLengthLimit(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for overflow, want := range map[string]mq.Outcome{"drop-head": mq.Confirmed, "reject-publish": mq.Refused} {
			for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
				h := newCluster(t, 3, 1)
				s := h.nodes[2].open(t)
				s.declareDelayedRetry(t, true, "all", hourMs, hourMs, limit, int32(1), "x-overflow", overflow)
				s.publishTo(t, "", "q", "1", -1)
				s.settle(t, mq.Fail, s.awaitGet(t))
				h.nodes[0].awaitDelayed(t, 1)
				acks := newConfirms()
				s.mustPublish(t, "q", "2", acks, 1)
				testwait.For(t, "an outcome", func() bool { return acks.count() == 1 })
				if got := acks.outcome(1); got != want {
					t.Errorf("%s, %s: %v, want %v", overflow, limit, got, want)
				}
				testwait.For(t, "the newer message to be removed", func() bool {
					st := h.nodes[0].Shard(1).Stat(h.nodes[0].View().Queue("/", "q").ID)
					return st.Ready+st.Unacked == 1
				})
				h.nodes[0].awaitDelayed(t, 1)
			}
		}
	})
}

func TestDelayedRetryExpiresAfterDelay(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const delay = 400 * time.Millisecond
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.declareDelayedRetry(t, true, "all", int32(delay.Milliseconds()), hourMs)
		s.publishTo(t, "", "q", "m", 100)
		d := s.awaitGet(t)
		start := time.Now().Truncate(time.Millisecond) // the broker's clock resolution
		s.settle(t, mq.Fail, d)
		h.awaitQEmpty(t)
		if took := time.Since(start); took < delay || h.nodes[0].Shard(1).Stats().Expired != 1 {
			t.Errorf("removed after %v with %d expired, want 1 expired after the delay", took, h.nodes[0].Shard(1).Stats().Expired)
		}
	})
}

func TestDeliveryLimitSkipsRetryDelay(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h, "x-delivery-limit", int32(0), arguments.RetryType, "all", arguments.RetryMin, hourMs)
		s := h.nodes[2].open(t)
		s.publishTo(t, "", "q", "poison", -1)
		s.settle(t, mq.Fail, s.awaitGet(t))
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
		wantDeath(t, s.mustGet(t, "dead"), "q", address.DeliveryLimit, 1)
		h.awaitQEmpty(t)
	})
}

func TestConsumerTimeoutTriggersRetryDelay(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.declareDelayedRetry(t, true, "returned", hourMs, hourMs, arguments.ConsumerTimeoutArg, int32(100))
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishTo(t, "", "q", "m", -1)
		h.nodes[0].awaitDelayed(t, 1)
		if n := len(in.all()); n != 1 {
			t.Errorf("delivered %d times, want 1", n)
		}
	})
}

func TestIfEmptyCountsDelayedRetries(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.declareDelayedRetry(t, true, "all", hourMs, hourMs)
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Fail, s.awaitGet(t))
		h.nodes[0].awaitDelayed(t, 1)
		_, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true})
		wantErrorText(t, err, "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty")
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
			t.Fatal(err)
		}
	})
}

// Messages that wait to be dead-lettered throttle their queue at shard.WithdrawnMax. Delayed retries must not
// count toward that limit.
func TestDelayedRetriesIgnoreWithdrawnMax(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.declareDelayedRetry(t, true, "all", hourMs, hourMs)
		acks := newConfirms()
		const n = shard.WithdrawnMax + 100
		for i := range uint64(n) {
			s.mustPublish(t, "q", "m", acks, i+1)
		}
		in, settled := newInbox(), 0
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 200}, in)
		testwait.For(t, "all messages to be delayed", func() bool {
			ds := in.all()
			s.settle(t, mq.Fail, ds[settled:]...)
			s.Drained(id, len(ds)-settled, len(ds)-settled)
			settled = len(ds)
			return h.nodes[0].delayedCount() == n
		})
		s.publishTo(t, "", "q", "new", -1)
		testwait.For(t, "the new message", func() bool { return len(in.all()) == n+1 })
	})
}

func TestDelayedRetryUnderRandomFaults(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const n, tries = 60, 3
		h := newCluster(t, 3, 1)
		pub, con := h.nodes[0].open(t), h.nodes[2].open(t)
		pub.declareDelayedRetry(t, true, "all", 5, 20)
		r := rand.New(rand.NewPCG(1, 11))
		failRandomProposals(h, 12)
		for i := range n {
			pub.publishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		in, settled, deliveries := newInbox(), 0, map[string]int{}
		con.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 7}, in)
		testwait.For(t, "every message to be tried and acked", func() bool {
			for ds := in.all(); settled < len(ds); settled++ {
				body := string(ds[settled].Content.Body())
				deliveries[body]++
				v := mq.Fail
				switch {
				case deliveries[body] > tries:
					v = mq.Ack
				case r.IntN(2) == 0:
					v = mq.Requeue
				}
				con.settle(t, v, ds[settled])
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
		if len(deliveries) != n {
			t.Errorf("%d of %d messages arrived", len(deliveries), n)
		}
	})
}
