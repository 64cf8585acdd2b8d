package queues

import (
	"slices"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestDedupExchange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		s := h.Nodes[2].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, "3")})
		for i, n := range h.Nodes[:2] { // in both groups
			q := []string{"a", "b"}[i]
			n.Connect(t).MustChange(t, mq.QueueDeclare{Name: q, Durable: true}, mq.QueueBind{Queue: q, Exchange: "once", RoutingKey: "ignored"})
		}
		id := func(v any) mq.Table { return brokertest.Args(format.DedupHeader, v) }
		for i, headers := range []mq.Table{id("x"), id("x"), nil, nil, id("y"), id(int32(1)), id("1"), id("x")} {
			s = h.Nodes[i%3].Connect(t)
			s.PublishWithHeaders(t, "once", "k", string(rune('0'+i)), headers)
			if i == 3 {
				h.SetLeader(1, h.Nodes[1])
			}
		}
		for _, q := range []string{"a", "b"} { // the keys y, 1 and "1" have evicted x from the cache before x is published again
			if got := s.GetAll(t, q); !slices.Equal(got, []string{"0", "2", "3", "4", "5", "6", "7"}) {
				t.Errorf("queue %s has %q, want 0 and 2 to 7", q, got)
			}
		}
	})
}

func TestDedupExchangeTTL(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10), arguments.CacheTTL, int32(3600_000))},
			mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.PublishWithHeaders(t, "once", "", "first", brokertest.Args(format.DedupHeader, "a", arguments.CacheTTL, int32(20)))
		s.PublishWithHeaders(t, "once", "", "kept for an hour", brokertest.Args(format.DedupHeader, "b"))
		testwait.For(t, "key a to expire", func() bool {
			s.PublishWithHeaders(t, "once", "", "again", brokertest.Args(format.DedupHeader, "a"))
			return s.ReadyCount(t, "q") == 3
		})
		s.PublishWithHeaders(t, "once", "", "again", brokertest.Args(format.DedupHeader, "b"))
		if n := s.ReadyCount(t, "q"); n != 3 {
			t.Errorf("%d messages ready, want 3", n)
		}
	})
}

func TestDedupQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for _, durable := range []bool{true, false} {
			h := brokertest.NewCluster(t, 2, 1)
			s := h.Nodes[1].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: brokertest.Args(arguments.DedupExchange, true)})
			for _, body := range []string{"1", "2"} {
				s.PublishWithHeaders(t, "", "q", body, brokertest.Args(format.DedupHeader, "a"))
				s.PublishWithHeaders(t, "", "q", body, brokertest.Args(format.DedupHeader, "b"))
				s.PublishWithHeaders(t, "", "q", body, nil)
			}
			if n := s.ReadyCount(t, "q"); n != 4 {
				t.Fatalf("durable=%v: %d messages ready, want 4", durable, n)
			}
			d := s.MustGet(t, "q")
			s.PublishWithHeaders(t, "", "q", "3", brokertest.Args(format.DedupHeader, "a"))
			if n := s.ReadyCount(t, "q"); n != 3 {
				t.Fatalf("durable=%v: %d messages ready while the first is unacknowledged, want 3", durable, n)
			}
			s.MustSettle(t, mq.Ack, d)
			if durable {
				h.SetLeader(1, h.Nodes[1])
			}
			testwait.For(t, "key a to be released", func() bool {
				s.PublishWithHeaders(t, "", "q", "3", brokertest.Args(format.DedupHeader, "a"))
				return s.ReadyCount(t, "q") == 4
			})
		}
	})
}

func TestRedeclaredDedupExchangeHasEmptyCache(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true})
	for range 2 {
		s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.PublishWithHeaders(t, "once", "", "m", brokertest.Args(format.DedupHeader, "a"))
		s.MustChange(t, mq.ExchangeDelete{Name: "once"})
	}
	if n := s.ReadyCount(t, "q"); n != 2 {
		t.Errorf("%d messages ready, want 2", n)
	}
}

func TestDedupArgumentValidation(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	ops := []mq.Op{mq.QueueDeclare{Name: "q", Args: brokertest.Args(arguments.DedupExchange, "yes")}}
	for _, a := range []mq.Table{nil, brokertest.Args(arguments.CacheSize, int32(0)), brokertest.Args(arguments.CacheSize, "x"), brokertest.Args(arguments.CacheSize, int32(1), arguments.CacheTTL, int32(-1)), brokertest.Args(arguments.CacheSize, int32(1), arguments.CachePersists, "tape"), brokertest.Args(arguments.CacheSize, int64(1<<40))} {
		ops = append(ops, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: a})
	}
	for _, op := range ops {
		_, err := s.Change(t.Context(), op)
		if e, ok := err.(*mq.Error); !ok || e.Code != mq.PreconditionFailed {
			t.Errorf("%+v: err = %v, want PRECONDITION_FAILED", op, err)
		}
	}
}

func TestDedupExchangeBypassedByOtherRoute(t *testing.T) {
	for _, bypass := range []string{"aaaa", "zzzz"} { // the bypass sorts before and after the deduplicating exchange in the bindings
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.ExchangeDeclare{Name: "in", Type: "fanout"}, mq.ExchangeDeclare{Name: bypass, Type: "fanout"},
				mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))},
				mq.QueueDeclare{Name: "both", Durable: true}, mq.QueueDeclare{Name: "filtered", Durable: true},
				mq.ExchangeBind{Source: "in", Destination: "once"}, mq.ExchangeBind{Source: "in", Destination: bypass},
				mq.QueueBind{Queue: "both", Exchange: "once"}, mq.QueueBind{Queue: "both", Exchange: bypass}, mq.QueueBind{Queue: "filtered", Exchange: "once"})
			for range 2 {
				s.PublishWithHeaders(t, "in", "", "m", brokertest.Args(format.DedupHeader, "k"))
			}
			s.WantReady(t, "both", 2)
			s.WantReady(t, "filtered", 1)
		})
	}
}
