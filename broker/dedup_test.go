package broker

import (
	"slices"
	"testing"

	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestDedupExchange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		h.awaitLeaders(t)
		s := h.nodes[2].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, "3")})
		for i, n := range h.nodes[:2] { // in both groups
			q := []string{"a", "b"}[i]
			n.open(t).mustChange(t, mq.QueueDeclare{Name: q, Durable: true}, mq.QueueBind{Queue: q, Exchange: "once", RoutingKey: "ignored"})
		}
		id := func(v any) mq.Table { return args(format.DedupHeader, v) }
		for i, headers := range []mq.Table{id("x"), id("x"), nil, nil, id("y"), id(int32(1)), id("1"), id("x")} {
			s = h.nodes[i%3].open(t)
			s.publishWithHeaders(t, "once", "k", string(rune('0'+i)), headers)
			if i == 3 {
				h.setLeader(1, h.nodes[1])
			}
		}
		for _, q := range []string{"a", "b"} { // the keys y, 1 and "1" have evicted x from the cache before x is published again
			if got := s.getAll(t, q); !slices.Equal(got, []string{"0", "2", "3", "4", "5", "6", "7"}) {
				t.Errorf("queue %s has %q, want 0 and 2 to 7", q, got)
			}
		}
	})
}

func TestDedupExchangeTTL(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10), arguments.CacheTTL, int32(3600_000))},
			mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.publishWithHeaders(t, "once", "", "first", args(format.DedupHeader, "a", arguments.CacheTTL, int32(20)))
		s.publishWithHeaders(t, "once", "", "kept for an hour", args(format.DedupHeader, "b"))
		testwait.For(t, "key a to expire", func() bool {
			s.publishWithHeaders(t, "once", "", "again", args(format.DedupHeader, "a"))
			return s.readyCount(t, "q") == 3
		})
		s.publishWithHeaders(t, "once", "", "again", args(format.DedupHeader, "b"))
		if n := s.readyCount(t, "q"); n != 3 {
			t.Errorf("%d messages ready, want 3", n)
		}
	})
}

func TestDedupQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for _, durable := range []bool{true, false} {
			h := newCluster(t, 2, 1)
			s := h.nodes[1].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: args(arguments.DedupExchange, true)})
			for _, body := range []string{"1", "2"} {
				s.publishWithHeaders(t, "", "q", body, args(format.DedupHeader, "a"))
				s.publishWithHeaders(t, "", "q", body, args(format.DedupHeader, "b"))
				s.publishWithHeaders(t, "", "q", body, nil)
			}
			if n := s.readyCount(t, "q"); n != 4 {
				t.Fatalf("durable=%v: %d messages ready, want 4", durable, n)
			}
			d := s.mustGet(t, "q")
			s.publishWithHeaders(t, "", "q", "3", args(format.DedupHeader, "a"))
			if n := s.readyCount(t, "q"); n != 3 {
				t.Fatalf("durable=%v: %d messages ready while the first is unacknowledged, want 3", durable, n)
			}
			s.settle(t, mq.Ack, d)
			if durable {
				h.setLeader(1, h.nodes[1])
			}
			testwait.For(t, "key a to be released", func() bool {
				s.publishWithHeaders(t, "", "q", "3", args(format.DedupHeader, "a"))
				return s.readyCount(t, "q") == 4
			})
		}
	})
}

func TestRedeclaredDedupExchangeHasEmptyCache(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true})
	for range 2 {
		s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.publishWithHeaders(t, "once", "", "m", args(format.DedupHeader, "a"))
		s.mustChange(t, mq.ExchangeDelete{Name: "once"})
	}
	if n := s.readyCount(t, "q"); n != 2 {
		t.Errorf("%d messages ready, want 2", n)
	}
}

func TestDedupArgumentValidation(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	ops := []mq.Op{mq.QueueDeclare{Name: "q", Args: args(arguments.DedupExchange, "yes")}}
	for _, a := range []mq.Table{nil, args(arguments.CacheSize, int32(0)), args(arguments.CacheSize, "x"), args(arguments.CacheSize, int32(1), arguments.CacheTTL, int32(-1)), args(arguments.CacheSize, int32(1), arguments.CachePersists, "tape"), args(arguments.CacheSize, int64(1<<40))} {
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
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.ExchangeDeclare{Name: "in", Type: "fanout"}, mq.ExchangeDeclare{Name: bypass, Type: "fanout"},
				mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))},
				mq.QueueDeclare{Name: "both", Durable: true}, mq.QueueDeclare{Name: "filtered", Durable: true},
				mq.ExchangeBind{Source: "in", Destination: "once"}, mq.ExchangeBind{Source: "in", Destination: bypass},
				mq.QueueBind{Queue: "both", Exchange: "once"}, mq.QueueBind{Queue: "both", Exchange: bypass}, mq.QueueBind{Queue: "filtered", Exchange: "once"})
			for range 2 {
				s.publishWithHeaders(t, "in", "", "m", args(format.DedupHeader, "k"))
			}
			s.wantReady(t, "both", 2)
			s.wantReady(t, "filtered", 1)
		})
	}
}
