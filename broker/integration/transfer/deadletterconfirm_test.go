package transfer

import (
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/shard/handover"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
)

// setUpLimitedDeadLettering declares "q", whose dead letters go to two queues: "dead", which refuses messages
// beyond limit, and "copy", which has no limit.
func setUpLimitedDeadLettering(t *testing.T, h *brokertest.Cluster, limit int32) *brokertest.Client {
	t.Helper()
	h.AwaitLeaders(t)
	s, other := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout")})
	other.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-max-length", limit, "x-overflow", "reject-publish")})
	other.MustDeclare(t, mq.QueueDeclare{Name: "copy", Durable: true})
	for _, q := range []string{"dead", "copy"} {
		if _, err := s.Change(t.Context(), mq.QueueBind{Queue: q, Exchange: "amq.fanout"}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestDeadLetterWaitsForCapacity(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		s := setUpLimitedDeadLettering(t, h, 2)
		s.PublishAndReject(t, 5)
		testwait.For(t, "the copies", func() bool { return s.ReadyCount(t, "copy") == 5 })
		shard, q := h.Nodes[0].Shard(1), h.Nodes[0].View().Queue("/", "q").ID
		brokertest.AdvanceTime(time.Second)
		if st := shard.Stat(q); st.Unacked != 3 || st.Ready != 0 {
			t.Fatalf("stat = %+v, want 3 unacked and none ready", st)
		}
		// The source queue keeps delivering.
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		s.PublishTo(t, "", "q", "next", -1)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		// A routed dead letter no longer depends on the binding.
		if _, err := s.Change(t.Context(), mq.QueueUnbind{Queue: "dead", Exchange: "amq.fanout"}); err != nil {
			t.Fatal(err)
		}
		got := map[string]bool{}
		testwait.For(t, "every dead letter", func() bool {
			if d, ok, err := s.Get(t.Context(), "dead", true); err == nil && ok {
				got[string(d.Content.Body())] = true
			}
			return len(got) == 5
		})
		testwait.For(t, "the originals to be removed", func() bool { return shard.Stat(q) == peer.QueueStat{Consumers: 1} })
		if n := s.ReadyCount(t, "copy"); n != 5 {
			t.Errorf("the unlimited queue has %d dead letters, want 5", n)
		}
	})
}

// Deduplication still applies to a routed dead letter after the queue is unbound.
func TestPendingDeadLetterToDedupQueueSurvivesUnbind(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		s := setUpLimitedDeadLettering(t, h, 1)
		s.MustChange(t, mq.QueueDeclare{Name: "filter", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true, "x-max-length", int32(1), "x-overflow", "reject-publish")},
			mq.QueueBind{Queue: "filter", Exchange: "amq.fanout"})
		s.PublishAndReject(t, 2)
		testwait.For(t, "the copies", func() bool { return s.ReadyCount(t, "copy") == 2 })
		s.MustChange(t, mq.QueueUnbind{Queue: "filter", Exchange: "amq.fanout"})
		for _, q := range []string{"dead", "filter"} {
			got := map[string]bool{}
			testwait.For(t, "every dead letter", func() bool {
				if d, ok, err := s.Get(t.Context(), q, true); err == nil && ok {
					got[string(d.Content.Body())] = true
				}
				return len(got) == 2
			})
		}
		shard, q := h.Nodes[0].Shard(1), h.Nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "the originals to be removed", func() bool { return shard.Stat(q) == peer.QueueStat{} })
	})
}

func TestRefusedDeadLetterDoesNotBlockLaterOnes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		s := setUpLimitedDeadLettering(t, h, 0)
		const n = handover.RefusedMax + 100
		acks := brokertest.NewConfirms()
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		settled := 0
		reject := func() {
			ds := in.All()
			if settled < len(ds) {
				s.MustSettle(t, mq.Discard, ds[settled:]...)
				s.Drained(ds[0].Consumer, len(ds)-settled, 0)
				settled = len(ds)
			}
		}
		for i := range n {
			s.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i))
			reject()
		}
		testwait.For(t, "every copy once", func() bool { reject(); return s.ReadyCount(t, "copy") == n })
		replica, q := h.Nodes[0].Shard(1), h.Nodes[0].View().Queue("/", "q").ID
		brokertest.AdvanceTime(handover.RefusedWait)
		testwait.For(t, "RefusedMax waiting dead letters", func() bool { return replica.Stat(q).Unacked == handover.RefusedMax })
		if st := replica.Stats(); st.DeadLettered != 0 {
			t.Errorf("DeadLettered = %d, want 0", st.DeadLettered)
		}
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "dead"}); err != nil {
			t.Fatal(err)
		}
		// Every destination that still exists has the dead letters, so the originals are removed.
		testwait.For(t, "the originals to be removed", func() bool { return replica.Stat(q) == peer.QueueStat{Consumers: 1} })
		if got := s.ReadyCount(t, "copy"); got != n {
			t.Errorf("%d copies, want %d", got, n)
		}
	})
}
