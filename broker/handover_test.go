package broker

import (
	"slices"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/shard"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// atNewestLevel runs a test in simulated time on three nodes at the newest feature level.
func atNewestLevel(t *testing.T, groups int, test func(t *testing.T, h *testCluster)) {
	t.Helper()
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, groups).withNewestLevel(t)
		h.awaitLeaders(t)
		test(t, h)
	})
}

// dropResults drops the batch results that a group sends to a node.
func (h *testCluster) dropResults(node *testNode, g mq.GroupID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(_, to mq.NodeID, f []byte) bool {
		p := fields.Read(f)
		return to == node.id && p.Byte() == peer.FrameResults && p.Uint() == uint64(g)
	}
}

// consumeUnacked consumes n messages and returns them without settling them.
func (s *client) consumeUnacked(t *testing.T, queue string, n int) (mq.ConsumerID, []mq.Delivery) {
	t.Helper()
	in, nRead := newInbox(), 0
	id := s.mustConsume(t, mq.ConsumeSpec{Queue: queue}, in)
	testwait.For(t, "the deliveries", func() bool {
		nDelivered := len(in.all())
		s.Drained(id, nDelivered-nRead, 1<<20)
		nRead = nDelivered
		return nDelivered == n
	})
	return id, in.all()
}

// getUntilIdle gets messages from a queue until none has arrived for a minute.
func (s *client) getUntilIdle(t *testing.T, queue string) (bodies []string) {
	t.Helper()
	for idleSeconds := 0; idleSeconds < 60; idleSeconds++ {
		if received := s.getAll(t, queue); len(received) > 0 {
			bodies, idleSeconds = append(bodies, received...), 0
		}
		advanceTime(time.Second)
	}
	return bodies
}

func wantSameElements(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("got %d messages, %d of them distinct; want %d distinct messages", len(got), len(slices.Compact(slices.Sorted(slices.Values(got)))), len(want))
	}
}

func rejectPublishArgs(limit int32) mq.Table {
	return args("x-max-length", limit, "x-overflow", "reject-publish")
}

func TestDeadLettersOutliveTheirQueue(t *testing.T) {
	n := iterations(1500)
	toDead := []any{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"}
	for name, c := range map[string]struct {
		declare  mq.QueueDeclare
		deleteOp mq.Op
	}{
		"auto-delete": {declare: mq.QueueDeclare{Durable: true, AutoDelete: true}},
		"exclusive":   {declare: mq.QueueDeclare{Exclusive: true}},
		"x-expires":   {declare: mq.QueueDeclare{Durable: true, Args: args("x-expires", int32(100))}},
		"if-empty":    {mq.QueueDeclare{Durable: true}, mq.QueueDelete{Name: "q", IfEmpty: true}},
		"delete":      {mq.QueueDeclare{Durable: true}, mq.QueueDelete{Name: "q"}},
	} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				other, s := h.nodes[1].open(t), h.nodes[0].open(t)
				other.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
				d := c.declare
				d.Name, d.Args = "q", append(args(toDead...), d.Args...)
				s.mustDeclare(t, d)
				id, g := h.nodes[0].View().Queue("/", "q").ID, h.groupOf("q")
				want := s.publishNumbers(t, "q", n)
				consumer, all := s.consumeUnacked(t, "q", n)
				h.removeLeader(2) // the dead letters cannot arrive yet
				s.settle(t, mq.Discard, all...)
				if err := s.Cancel(t.Context(), consumer); err != nil {
					t.Fatal(err)
				}
				if c.deleteOp != nil {
					s.mustChange(t, c.deleteOp)
				}
				s.Close()
				testwait.For(t, "the deletion", func() bool { return h.nodes[0].View().Queue("/", "q") == nil })
				h.nodes[0].Sweep()
				if d.Durable && h.nodes[0].View().Level() == meta.LevelNewest {
					h.setLeader(1, h.nodes[2])
					h.nodes[2].Sweep()
				}
				h.setLeader(2, h.nodes[1])
				if got := other.getUntilIdle(t, "dead"); !slices.Equal(got, want) {
					t.Errorf("got %d dead letters, want %d in the original order", len(got), n)
				}
				if h.nodes[0].state(t, g).Queue(id) != nil {
					t.Error("the deleted queue is still in its group")
				}
			})
		})
	}
}

func TestExpiredDeadLetteredBeforeQueueExpires(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		const n = shard.WithdrawnMax + 500
		setUpDeadLettering(t, h, "x-message-ttl", int32(500), "x-expires", int32(1000))
		s := h.nodes[0].open(t)
		h.removeLeader(2)
		s.publishNumbers(t, "q", n)
		advanceTime(2 * time.Second)
		h.setLeader(2, h.nodes[1])
		testwait.For(t, "the deletion", func() bool { return h.nodes[0].View().Queue("/", "q") == nil })
		advanceTime(time.Minute)
		s.wantReady(t, "dead", n)
	})
}

func TestPendingDeadLettersKeepAddressOnPolicyChange(t *testing.T) {
	for name, change := range map[string]meta.Op{
		"cleared":  meta.PolicyClear{VHost: "/", Name: "p"},
		"replaced": policyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "unrelated"),
	} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[0].open(t)
				s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "unrelated", Durable: true},
					mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(1)},
					mq.QueueBind{Queue: "q", Exchange: "amq.direct", RoutingKey: "unrelated"}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"})
				h.administer(policyOf("^q$", "dead-letter-exchange", "amq.fanout"))
				want := []string{"a", "b", "c"}
				for _, body := range want {
					s.publishTo(t, "amq.direct", "unrelated", body, 1)
				}
				advanceTime(time.Second)
				h.administer(change)
				if h.nodes[0].View().Level() == meta.LevelNewest {
					h.setLeader(1, h.nodes[1])
				}
				advanceTime(time.Minute)
				s.wantReady(t, "unrelated", 0)
				wantSameElements(t, s.getUntilIdle(t, "dead"), want)
			})
		})
	}
}

func TestFullQueueBlocksOnlyItsDelayedMessages(t *testing.T) {
	longtest.Require(t, "publishes over WithdrawnMax messages one by one")
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		const n = shard.WithdrawnMax + 100
		setUpDelayedExchange(t, h)
		s := h.nodes[1].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(500)}, mq.QueueBind{Queue: "full", Exchange: "later", RoutingKey: "full"})
		s.publishNumbers(t, "full", 500)
		for range n {
			s.publishWithHeaders(t, "later", "full", "m", args("x-delay", int32(10)))
		}
		s.publishWithHeaders(t, "later", "k", "m", args("x-delay", int32(10)))
		advanceTime(time.Second)
		s.wantReady(t, "q", 1)
		if got := len(s.getUntilIdle(t, "full")); got != 500+n {
			t.Errorf("%d of %d messages for the full queue", got, 500+n)
		}
	})
}

func TestLeaderlessGroupBlocksOnlyItsDeadLetters(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		const n = 2000
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "near", Durable: true},
			mq.QueueDeclare{Name: "other", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "near")})
		h.removeLeader(2)
		want := s.publishNumbers(t, "q", n)
		advanceTime(time.Second)
		s.publishNumbers(t, "other", 1)
		advanceTime(10 * time.Second)
		s.wantReady(t, "near", 1)
		h.setLeader(2, h.nodes[1])
		s.publishTo(t, "", "q", "last", -1)
		advanceTime(time.Second)
		if got := s.getUntilIdle(t, "dead"); !slices.Equal(got, append(want, "last")) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), n+1)
		}
	})
}

func TestDeadLetterDeduplicatedBeyondKeyWindow(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		const others = route.DeadLettersRemembered + 100
		s := h.nodes[0].open(t)
		expiringArgs := args("x-message-ttl", int32(10), "x-dead-letter-exchange", "amq.topic")
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: expiringArgs}, mq.QueueDeclare{Name: "other", Durable: true, Args: expiringArgs},
			mq.QueueDeclare{Name: "all", Durable: true}, mq.QueueBind{Queue: "all", Exchange: "amq.topic", RoutingKey: "#"},
			mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(10)}, mq.QueueBind{Queue: "full", Exchange: "amq.topic", RoutingKey: "q"})
		want := s.publishNumbers(t, "q", 100)
		advanceTime(time.Second)
		s.publishNumbers(t, "other", others)
		advanceTime(time.Second)
		h.setLeader(1, h.nodes[1])
		wantSameElements(t, s.getUntilIdle(t, "full"), want)
		s.wantReady(t, "all", 100+others)
	})
}

// The first leader never receives the dead letter's confirm.
func TestRejectSurvivesFailoverAndRelocation(t *testing.T) {
	atNewestLevel(t, 3, func(t *testing.T, h *testCluster) {
		setUpDeadLettering(t, h)
		s := h.nodes[2].open(t)
		h.dropResults(h.nodes[0], 2)
		s.publishAndReject(t, 1)
		testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
		h.setLeader(1, h.nodes[2])
		advanceTime(time.Second)
		if err := h.relocateQueue(t, h.nodes[2], "q", 3); err != nil {
			t.Fatal(err)
		}
		s.wantReady(t, "q", 0)
		s.publishAndReject(t, 1)
		advanceTime(time.Second)
		s.wantReady(t, "dead", 2)
	})
}

// "warren recover" resets a group to the state of a surviving replica that was behind, and continues in a
// much later term.
func TestDeadLettersAfterRecoveryNotDeduplicated(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s, survivor := h.nodes[0].open(t), h.nodes[2]
		s.publishNumbers(t, "q", 1)
		advanceTime(time.Second)
		h.lag(1, survivor)
		s.publishNumbers(t, "q", 100)
		advanceTime(time.Second)

		h.removeLeader(1)
		l := h.groups[1]
		l.entries, l.term, l.laggingNodes = l.entries[:l.applied[survivor.id]], l.term+1<<20, map[mq.NodeID]bool{}
		h.restoreFromPeer(1, h.nodes[0], survivor)
		h.restoreFromPeer(1, h.nodes[1], survivor)
		h.setLeader(1, survivor)
		survivor.open(t).publishNumbers(t, "q", 120)
		advanceTime(time.Second)
		survivor.open(t).wantReady(t, "dead", 221)
	})
}

func TestDeposedLeadersLateHandoverDeduplicated(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		const n = 1 + route.DeadLettersRemembered
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.nodes[2].open(t)
		h.disconnect(h.nodes[0], h.nodes[1])
		s.publishNumbers(t, "q", 1)
		pendingBytes := func() int { pending, _ := h.nodes[0].pendingBytes(2, ""); return pending }
		testwait.For(t, "the dead letter to be pending", func() bool { return pendingBytes() > 0 })
		h.setLeader(1, h.nodes[2])
		s.publishNumbers(t, "q", n-1)
		testwait.For(t, "the dead letters", func() bool { return s.readyCount(t, "dead") == n })
		h.reconnect(h.nodes[0], h.nodes[1])
		testwait.For(t, "the response to the late dead letter", func() bool { return pendingBytes() == 0 })
		s.wantReady(t, "dead", n)
	})
}

// moveToExchangeAcrossFailover moves 100 messages to the exchange "x", which routes to the queues "a" and
// "b". The source leader receives no confirms, and loses its leadership after opsBeforeFailover have been
// applied.
func moveToExchangeAcrossFailover(t *testing.T, h *testCluster, kind, key string, opsBeforeFailover ...mq.Op) {
	s, other := h.nodes[0].open(t), h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	other.mustChange(t, mq.ExchangeDeclare{Name: "x", Type: kind, Durable: true},
		mq.QueueDeclare{Name: "a", Durable: true}, mq.QueueBind{Queue: "a", Exchange: "x", RoutingKey: key},
		mq.QueueDeclare{Name: "b", Durable: true}, mq.QueueBind{Queue: "b", Exchange: "x", RoutingKey: key})
	want := s.publishNumbers(t, "q", 100)
	h.dropResults(h.nodes[0], 2)
	number, err := h.nodes[2].Mover().Begin(&move.Order{Queue: h.nodes[2].View().Queue("/", "q"), To: browse.Destination{Exchange: "x", Key: "k"}})
	if err != nil {
		t.Fatal(err)
	}
	advanceTime(time.Second)
	other.mustChange(t, opsBeforeFailover...)
	h.setLeader(1, h.nodes[2])
	h.nodes[2].awaitMove(t, number)
	advanceTime(time.Second)
	wantSameElements(t, slices.Concat(other.getAll(t, "q"), other.getAll(t, "a"), other.getAll(t, "b")), want)
}

func TestMoveToRandomExchangeAcrossFailover(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) { moveToExchangeAcrossFailover(t, h, "x-random", "") })
}

func TestMoveWithBindingChangeAcrossFailover(t *testing.T) {
	for kind, key := range map[string]string{"x-random": "", "x-local-random": "", "x-consistent-hash": "1"} {
		unbind := func(q string) mq.Op { return mq.QueueUnbind{Queue: q, Exchange: "x", RoutingKey: key} }
		for _, opsBeforeFailover := range [][]mq.Op{{unbind("a")}, {unbind("b")}, {unbind("a"), unbind("b")}} {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				moveToExchangeAcrossFailover(t, h, kind, key, opsBeforeFailover...)
			})
		}
	}
}

func TestRejectReleasesDedupKey(t *testing.T) {
	for _, extraArgs := range [][]any{nil, {"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"}} {
		atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
			s, key := h.nodes[0].open(t), args(format.DedupHeader, "k")
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(append(extraArgs, arguments.DedupExchange, true)...)})
			h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
			h.removeLeader(2)
			s.publishWithHeaders(t, "", "q", "first", key)
			s.settle(t, mq.Discard, s.mustGet(t, "q"))
			s.publishWithHeaders(t, "", "q", "second", key)
			wantSameElements(t, s.getAll(t, "q"), []string{"second"})
		})
	}
}

func TestMovedMessageNotDeduplicatedAgainstItself(t *testing.T) {
	for name, to := range map[string]browse.Destination{"queue": {Queue: "q"}, "exchange": {Exchange: "once", OwnKey: true}} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s, want := h.nodes[0].open(t), []string{"a", "b", "c"}
				s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))},
					mq.QueueDeclare{Name: "q", Durable: true, Args: args(arguments.DedupExchange, true)}, mq.QueueBind{Queue: "q", Exchange: "once"})
				for _, body := range want {
					s.publishWithHeaders(t, "once", "", body, args(format.DedupHeader, body))
				}
				wantMoved(t, h.nodes[0].runMove(t, "q", move.Order{To: to}), move.Done, 3, 0)
				wantSameElements(t, s.getAll(t, "q"), want)
			})
		})
	}
}

func TestDeadLetterPassesOwnDedupExchange(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "once")}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.publishWithHeaders(t, "once", "", "m", args(format.DedupHeader, "k"))
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		advanceTime(time.Second)
		s.wantReady(t, "q", 1)
	})
}

func TestDelayedDeadLetterPassesOwnDedupExchange(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))},
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: args(arguments.DelayedType, "fanout")},
			mq.ExchangeBind{Source: "later", Destination: "once"},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "later")}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.publishWithHeaders(t, "once", "", "m", args(format.DedupHeader, "k", "x-delay", int32(10)))
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		advanceTime(time.Second)
		s.wantReady(t, "q", 1)
	})
}

func TestFailedMoveKeepsDedupKey(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, key := h.nodes[0].open(t), args(format.DedupHeader, "k")
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(arguments.DedupExchange, true)}, mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(0)})
		s.publishWithHeaders(t, "", "q", "first", key)
		h.nodes[0].runMove(t, "q", move.Order{To: browse.Destination{Queue: "full"}})
		s.publishWithHeaders(t, "", "q", "second", key)
		wantSameElements(t, s.getAll(t, "q"), []string{"first"})
	})
}

func TestDedupExchangeBeforeDelayedExchange(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		setUpDelayedExchange(t, h)
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))},
			mq.ExchangeBind{Source: "once", Destination: "later"})
		for _, key := range []string{"a", "a", "b", "a"} {
			s.publishWithHeaders(t, "once", "k", key, args(format.DedupHeader, key, "x-delay", int32(10)))
		}
		advanceTime(time.Second)
		wantSameElements(t, s.getAll(t, "q"), []string{"a", "b"})
	})
}

func TestDeadLetterRoutedByHiddenBCC(t *testing.T) {
	for _, size := range []int{1, peer.LendAbove + 1} {
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[1].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "amq.direct")},
				mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.direct", RoutingKey: "secret"})
			s.publishWithHeaders(t, "", "q", string(make([]byte, size)), args("BCC", keyList("secret")))
			first := s.mustGet(t, "q")
			s.settle(t, mq.Discard, first)
			advanceTime(time.Second)
			s.wantReady(t, "dead", 1)
			_, second := s.consumeUnacked(t, "dead", 1)
			for _, d := range append(second, first) {
				if browse.Match(d.Content, "secret") || len(d.Content.Body()) != size {
					t.Errorf("a consumer got the properties %q and %d bytes", d.Content.Properties(), len(d.Content.Body()))
				}
			}
		})
	}
}

func TestExchangeHistoryIsNotDestination(t *testing.T) {
	const n = 5
	history := mq.ExchangeDeclare{Name: "recent", Type: arguments.HistoryExchange, Durable: true, Args: args(arguments.HistoryLength, int32(1))}
	t.Run("moved messages stay", func(t *testing.T) {
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			s.mustChange(t, history, mq.QueueDeclare{Name: "q", Durable: true})
			s.publishNumbers(t, "q", n)
			wantMoved(t, h.nodes[0].runMove(t, "q", move.Order{To: browse.Destination{Exchange: "recent"}}), move.Failed, 0, n)
			s.wantReady(t, "q", n)
		})
	})
	for strategy, want := range map[string]uint32{"at-least-once": n, "at-most-once": 1} {
		t.Run(strategy, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[0].open(t)
				s.mustChange(t, history, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-queue-type", "quorum", "x-overflow", "reject-publish",
					"x-dead-letter-exchange", "recent", "x-dead-letter-strategy", strategy)})
				s.publishNumbers(t, "q", n)
				_, all := s.consumeUnacked(t, "q", n)
				s.settle(t, mq.Discard, all...)
				advanceTime(time.Minute)
				s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "recent"})
				advanceTime(time.Minute)
				s.wantReady(t, "dead", want)
			})
		})
	}
}

func TestDeadLetterDoesNotEnterRecreatedVHost(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs()}, mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(0)})
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		id := h.nodes[0].View().Queue("/", "q").ID
		advanceTime(time.Minute) // the dead letter waits for capacity
		h.administer(meta.VHostDelete{Name: "/"})
		h.administer(meta.VHostPut{Name: "/"})
		h.administer(meta.PermissionSet{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"})
		s = h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		advanceTime(time.Minute)
		s.wantReady(t, "dead", 0)
		if h.nodes[0].state(t, 1).Queue(id) != nil {
			t.Error("the group still has the deleted queue")
		}
	})
}

// One destination accepts the dead letter and another refuses it. Only the former leader knows these results.
func TestInDoubtDeadLetterReroutedOnlyIfAtLeastOnce(t *testing.T) {
	for strategy, copies := range map[string]int{"at-most-once": 0, "at-least-once": 1} {
		t.Run(strategy, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[0].open(t)
				s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", strategy)},
					mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(0)}, mq.QueueBind{Queue: "full", Exchange: "amq.fanout"},
					mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"})
				s.publishTo(t, "", "q", "m", -1)
				s.settle(t, mq.Discard, s.mustGet(t, "q"))
				wantSameElements(t, s.getUntilIdle(t, "dead"), []string{"m"})
				s.mustChange(t, mq.QueueDelete{Name: "dead"}, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"})
				h.setLeader(1, h.nodes[1])
				advanceTime(time.Minute)
				s.mustChange(t, mq.QueueDelete{Name: "full"})
				wantSameElements(t, s.getUntilIdle(t, "dead"), slices.Repeat([]string{"m"}, copies))
				h.wantEmptyAndEqual(t)
			})
		})
	}
}

// The new leader sends the dead letter to its only destination, which refuses it. The leader therefore knows
// that no queue has the message.
func TestDeadLetterRefusedAfterFailoverIsRerouted(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "amq.fanout")},
			mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(0)}, mq.QueueBind{Queue: "full", Exchange: "amq.fanout"})
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		advanceTime(time.Second)
		h.setLeader(1, h.nodes[1])
		advanceTime(time.Minute)
		s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"}, mq.QueueDelete{Name: "full"})
		wantSameElements(t, s.getUntilIdle(t, "dead"), []string{"m"})
		h.wantEmptyAndEqual(t)
	})
}
