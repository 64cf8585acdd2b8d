package transfer

import (
	"slices"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/shard"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestDeadLettersOutliveTheirQueue(t *testing.T) {
	n := brokertest.Iterations(1500)
	toDead := []any{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"}
	for name, c := range map[string]struct {
		declare  mq.QueueDeclare
		deleteOp mq.Op
	}{
		"auto-delete": {declare: mq.QueueDeclare{Durable: true, AutoDelete: true}},
		"exclusive":   {declare: mq.QueueDeclare{Exclusive: true}},
		"x-expires":   {declare: mq.QueueDeclare{Durable: true, Args: brokertest.Args("x-expires", int32(100))}},
		"if-empty":    {mq.QueueDeclare{Durable: true}, mq.QueueDelete{Name: "q", IfEmpty: true}},
		"delete":      {mq.QueueDeclare{Durable: true}, mq.QueueDelete{Name: "q"}},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				other, s := h.Nodes[1].Connect(t), h.Nodes[0].Connect(t)
				other.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
				d := c.declare
				d.Name, d.Args = "q", append(brokertest.Args(toDead...), d.Args...)
				s.MustDeclare(t, d)
				id, g := h.Nodes[0].View().Queue("/", "q").ID, h.GroupOf("q")
				want := s.PublishNumbers(t, "q", n)
				consumer, all := s.ConsumeUnacked(t, "q", n)
				h.RemoveLeader(2) // the dead letters cannot arrive yet
				s.MustSettle(t, mq.Discard, all...)
				if err := s.Cancel(t.Context(), consumer); err != nil {
					t.Fatal(err)
				}
				if c.deleteOp != nil {
					s.MustChange(t, c.deleteOp)
				}
				s.Close()
				testwait.For(t, "the deletion", func() bool { return h.Nodes[0].View().Queue("/", "q") == nil })
				h.Nodes[0].Sweep()
				if d.Durable {
					h.SetLeader(1, h.Nodes[2])
					h.Nodes[2].Sweep()
				}
				h.SetLeader(2, h.Nodes[1])
				if got := other.GetUntilIdle(t, "dead"); !slices.Equal(got, want) {
					t.Errorf("got %d dead letters, want %d in the original order", len(got), n)
				}
				if h.Nodes[0].State(t, g).Queue(id) != nil {
					t.Error("the deleted queue is still in its group")
				}
			})
		})
	}
}

func TestExpiredDeadLetteredBeforeQueueExpires(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		const n = shard.WithdrawnMax + 500
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(500), "x-expires", int32(1000))
		s := h.Nodes[0].Connect(t)
		h.RemoveLeader(2)
		s.PublishNumbers(t, "q", n)
		brokertest.AdvanceTime(2 * time.Second)
		h.SetLeader(2, h.Nodes[1])
		testwait.For(t, "the deletion", func() bool { return h.Nodes[0].View().Queue("/", "q") == nil })
		brokertest.AdvanceTime(time.Minute)
		s.WantReady(t, "dead", n)
	})
}

func TestPendingDeadLettersKeepAddressOnPolicyChange(t *testing.T) {
	for name, change := range map[string]meta.Op{
		"cleared":  meta.PolicyClear{VHost: "/", Name: "p"},
		"replaced": brokertest.PolicyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "unrelated"),
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[0].Connect(t)
				s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "unrelated", Durable: true},
					mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(1)},
					mq.QueueBind{Queue: "q", Exchange: "amq.direct", RoutingKey: "unrelated"}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"})
				h.Administer(brokertest.PolicyOf("^q$", "dead-letter-exchange", "amq.fanout"))
				want := []string{"a", "b", "c"}
				for _, body := range want {
					s.PublishTo(t, "amq.direct", "unrelated", body, 1)
				}
				brokertest.AdvanceTime(time.Second)
				h.Administer(change)
				h.SetLeader(1, h.Nodes[1])
				brokertest.AdvanceTime(time.Minute)
				s.WantReady(t, "unrelated", 0)
				brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), want)
			})
		})
	}
}

func TestFullQueueBlocksOnlyItsDelayedMessages(t *testing.T) {
	longtest.Require(t, "publishes over WithdrawnMax messages one by one")
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		const n = shard.WithdrawnMax + 100
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[1].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(500)}, mq.QueueBind{Queue: "full", Exchange: "later", RoutingKey: "full"})
		s.PublishNumbers(t, "full", 500)
		for range n {
			s.PublishWithHeaders(t, "later", "full", "m", brokertest.Args("x-delay", int32(10)))
		}
		s.PublishWithHeaders(t, "later", "k", "m", brokertest.Args("x-delay", int32(10)))
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1)
		if got := len(s.GetUntilIdle(t, "full")); got != 500+n {
			t.Errorf("%d of %d messages for the full queue", got, 500+n)
		}
	})
}

func TestLeaderlessGroupBlocksOnlyItsDeadLetters(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		const n = 2000
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "near", Durable: true},
			mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "near")})
		h.RemoveLeader(2)
		want := s.PublishNumbers(t, "q", n)
		brokertest.AdvanceTime(time.Second)
		s.PublishNumbers(t, "other", 1)
		brokertest.AdvanceTime(10 * time.Second)
		s.WantReady(t, "near", 1)
		h.SetLeader(2, h.Nodes[1])
		s.PublishTo(t, "", "q", "last", -1)
		brokertest.AdvanceTime(time.Second)
		if got := s.GetUntilIdle(t, "dead"); !slices.Equal(got, append(want, "last")) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), n+1)
		}
	})
}

func TestDeadLetterDeduplicatedBeyondKeyWindow(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		const others = route.DeadLettersRemembered + 100
		s := h.Nodes[0].Connect(t)
		expiringArgs := brokertest.Args("x-message-ttl", int32(10), "x-dead-letter-exchange", "amq.topic")
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: expiringArgs}, mq.QueueDeclare{Name: "other", Durable: true, Args: expiringArgs},
			mq.QueueDeclare{Name: "all", Durable: true}, mq.QueueBind{Queue: "all", Exchange: "amq.topic", RoutingKey: "#"},
			mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(10)}, mq.QueueBind{Queue: "full", Exchange: "amq.topic", RoutingKey: "q"})
		want := s.PublishNumbers(t, "q", 100)
		brokertest.AdvanceTime(time.Second)
		s.PublishNumbers(t, "other", others)
		brokertest.AdvanceTime(time.Second)
		h.SetLeader(1, h.Nodes[1])
		brokertest.WantSameElements(t, s.GetUntilIdle(t, "full"), want)
		s.WantReady(t, "all", 100+others)
	})
}

// The first leader never receives the dead letter's confirm.
func TestRejectSurvivesFailoverAndRelocation(t *testing.T) {
	brokertest.WithCluster(t, 3, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h)
		s := h.Nodes[2].Connect(t)
		h.DropResults(h.Nodes[0], 2)
		s.PublishAndReject(t, 1)
		testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
		h.SetLeader(1, h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		if err := h.RelocateQueue(t, h.Nodes[2], "q", 3); err != nil {
			t.Fatal(err)
		}
		s.WantReady(t, "q", 0)
		s.PublishAndReject(t, 1)
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "dead", 2)
	})
}

// "warren recover" resets a group to the state of a surviving replica that was behind, and continues in a
// much later term.
func TestDeadLettersAfterRecoveryNotDeduplicated(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s, survivor := h.Nodes[0].Connect(t), h.Nodes[2]
		s.PublishNumbers(t, "q", 1)
		brokertest.AdvanceTime(time.Second)
		h.Lag(1, survivor)
		s.PublishNumbers(t, "q", 100)
		brokertest.AdvanceTime(time.Second)

		h.RemoveLeader(1)
		l := h.Groups[1]
		l.Entries, l.Term, l.LaggingNodes = l.Entries[:l.Applied[survivor.ID]], l.Term+1<<20, map[mq.NodeID]bool{}
		h.RestoreFromPeer(1, h.Nodes[0], survivor)
		h.RestoreFromPeer(1, h.Nodes[1], survivor)
		h.SetLeader(1, survivor)
		survivor.Connect(t).PublishNumbers(t, "q", 120)
		brokertest.AdvanceTime(time.Second)
		survivor.Connect(t).WantReady(t, "dead", 221)
	})
}

func TestDeposedLeadersLateHandoverDeduplicated(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		const n = 1 + route.DeadLettersRemembered
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[2].Connect(t)
		h.Disconnect(h.Nodes[0], h.Nodes[1])
		s.PublishNumbers(t, "q", 1)
		pendingBytes := func() int { pending, _ := h.Nodes[0].PendingBytes(2, ""); return pending }
		testwait.For(t, "the dead letter to be pending", func() bool { return pendingBytes() > 0 })
		h.SetLeader(1, h.Nodes[2])
		s.PublishNumbers(t, "q", n-1)
		testwait.For(t, "the dead letters", func() bool { return s.ReadyCount(t, "dead") == n })
		h.Reconnect(h.Nodes[0], h.Nodes[1])
		testwait.For(t, "the response to the late dead letter", func() bool { return pendingBytes() == 0 })
		s.WantReady(t, "dead", n)
	})
}

// moveToExchangeAcrossFailover moves 100 messages to the exchange "x", which routes to the queues "a" and
// "b". The source leader receives no confirms, and loses its leadership after opsBeforeFailover have been
// applied.
func moveToExchangeAcrossFailover(t *testing.T, h *brokertest.Cluster, kind, key string, opsBeforeFailover ...mq.Op) {
	s, other := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	other.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: kind, Durable: true},
		mq.QueueDeclare{Name: "a", Durable: true}, mq.QueueBind{Queue: "a", Exchange: "x", RoutingKey: key},
		mq.QueueDeclare{Name: "b", Durable: true}, mq.QueueBind{Queue: "b", Exchange: "x", RoutingKey: key})
	want := s.PublishNumbers(t, "q", 100)
	h.DropResults(h.Nodes[0], 2)
	number, err := h.Nodes[2].Mover().Begin(&move.Order{Queue: h.Nodes[2].View().Queue("/", "q"), To: browse.Destination{Exchange: "x", Key: "k"}})
	if err != nil {
		t.Fatal(err)
	}
	brokertest.AdvanceTime(time.Second)
	other.MustChange(t, opsBeforeFailover...)
	h.SetLeader(1, h.Nodes[2])
	h.Nodes[2].AwaitMove(t, number)
	brokertest.AdvanceTime(time.Second)
	brokertest.WantSameElements(t, slices.Concat(other.GetAll(t, "q"), other.GetAll(t, "a"), other.GetAll(t, "b")), want)
}

func TestMoveToRandomExchangeAcrossFailover(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) { moveToExchangeAcrossFailover(t, h, "x-random", "") })
}

func TestMoveWithBindingChangeAcrossFailover(t *testing.T) {
	for kind, key := range map[string]string{"x-random": "", "x-local-random": "", "x-consistent-hash": "1"} {
		unbind := func(q string) mq.Op { return mq.QueueUnbind{Queue: q, Exchange: "x", RoutingKey: key} }
		for _, opsBeforeFailover := range [][]mq.Op{{unbind("a")}, {unbind("b")}, {unbind("a"), unbind("b")}} {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				moveToExchangeAcrossFailover(t, h, kind, key, opsBeforeFailover...)
			})
		}
	}
}

func TestRejectReleasesDedupKey(t *testing.T) {
	for _, extraArgs := range [][]any{nil, {"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"}} {
		brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
			s, key := h.Nodes[0].Connect(t), brokertest.Args(format.DedupHeader, "k")
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(append(extraArgs, arguments.DedupExchange, true)...)})
			h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
			h.RemoveLeader(2)
			s.PublishWithHeaders(t, "", "q", "first", key)
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
			s.PublishWithHeaders(t, "", "q", "second", key)
			brokertest.WantSameElements(t, s.GetAll(t, "q"), []string{"second"})
		})
	}
}

func TestMovedMessageNotDeduplicatedAgainstItself(t *testing.T) {
	for name, to := range map[string]browse.Destination{"queue": {Queue: "q"}, "exchange": {Exchange: "once", OwnKey: true}} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s, want := h.Nodes[0].Connect(t), []string{"a", "b", "c"}
				s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))},
					mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true)}, mq.QueueBind{Queue: "q", Exchange: "once"})
				for _, body := range want {
					s.PublishWithHeaders(t, "once", "", body, brokertest.Args(format.DedupHeader, body))
				}
				brokertest.WantMoved(t, h.Nodes[0].RunMove(t, "q", move.Order{To: to}), move.Done, 3, 0)
				brokertest.WantSameElements(t, s.GetAll(t, "q"), want)
			})
		})
	}
}

func TestDeadLetterPassesOwnDedupExchange(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "once")}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.PublishWithHeaders(t, "once", "", "m", brokertest.Args(format.DedupHeader, "k"))
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1)
	})
}

func TestDelayedDeadLetterPassesOwnDedupExchange(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))},
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: brokertest.Args(arguments.DelayedType, "fanout")},
			mq.ExchangeBind{Source: "later", Destination: "once"},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "later")}, mq.QueueBind{Queue: "q", Exchange: "once"})
		s.PublishWithHeaders(t, "once", "", "m", brokertest.Args(format.DedupHeader, "k", "x-delay", int32(10)))
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1)
	})
}

func TestFailedMoveKeepsDedupKey(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, key := h.Nodes[0].Connect(t), brokertest.Args(format.DedupHeader, "k")
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true)}, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(0)})
		s.PublishWithHeaders(t, "", "q", "first", key)
		h.Nodes[0].RunMove(t, "q", move.Order{To: browse.Destination{Queue: "full"}})
		s.PublishWithHeaders(t, "", "q", "second", key)
		brokertest.WantSameElements(t, s.GetAll(t, "q"), []string{"first"})
	})
}

func TestDedupExchangeBeforeDelayedExchange(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))},
			mq.ExchangeBind{Source: "once", Destination: "later"})
		for _, key := range []string{"a", "a", "b", "a"} {
			s.PublishWithHeaders(t, "once", "k", key, brokertest.Args(format.DedupHeader, key, "x-delay", int32(10)))
		}
		brokertest.AdvanceTime(time.Second)
		brokertest.WantSameElements(t, s.GetAll(t, "q"), []string{"a", "b"})
	})
}

func TestDeadLetterRoutedByHiddenBCC(t *testing.T) {
	for _, size := range []int{1, peer.LendAbove + 1} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[1].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.direct")},
				mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.direct", RoutingKey: "secret"})
			s.PublishWithHeaders(t, "", "q", string(make([]byte, size)), brokertest.Args("BCC", brokertest.KeyList("secret")))
			first := s.MustGet(t, "q")
			s.MustSettle(t, mq.Discard, first)
			brokertest.AdvanceTime(time.Second)
			s.WantReady(t, "dead", 1)
			_, second := s.ConsumeUnacked(t, "dead", 1)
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
	history := mq.ExchangeDeclare{Name: "recent", Type: arguments.HistoryExchange, Durable: true, Args: brokertest.Args(arguments.HistoryLength, int32(1))}
	t.Run("moved messages stay", func(t *testing.T) {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, history, mq.QueueDeclare{Name: "q", Durable: true})
			s.PublishNumbers(t, "q", n)
			brokertest.WantMoved(t, h.Nodes[0].RunMove(t, "q", move.Order{To: browse.Destination{Exchange: "recent"}}), move.Failed, 0, n)
			s.WantReady(t, "q", n)
		})
	})
	for strategy, want := range map[string]uint32{"at-least-once": n, "at-most-once": 1} {
		t.Run(strategy, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[0].Connect(t)
				s.MustChange(t, history, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-queue-type", "quorum", "x-overflow", "reject-publish",
					"x-dead-letter-exchange", "recent", "x-dead-letter-strategy", strategy)})
				s.PublishNumbers(t, "q", n)
				_, all := s.ConsumeUnacked(t, "q", n)
				s.MustSettle(t, mq.Discard, all...)
				brokertest.AdvanceTime(time.Minute)
				s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "recent"})
				brokertest.AdvanceTime(time.Minute)
				s.WantReady(t, "dead", want)
			})
		})
	}
}

func TestDeadLetterDoesNotEnterRecreatedVHost(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs()}, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(0)})
		s.PublishTo(t, "", "q", "m", -1)
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		id := h.Nodes[0].View().Queue("/", "q").ID
		brokertest.AdvanceTime(time.Minute) // the dead letter waits for capacity
		h.Administer(meta.VHostDelete{Name: "/"})
		h.Administer(meta.VHostPut{Name: "/"})
		h.Administer(meta.PermissionSet{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"})
		s = h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		brokertest.AdvanceTime(time.Minute)
		s.WantReady(t, "dead", 0)
		if q := h.Nodes[0].State(t, 1).Queue(id); q == nil || q.Count() != 0 || !q.HasKept() {
			t.Error("the deleted queue has not given its dead letter up to the trash")
		}
	})
}

// One destination accepts the dead letter and another refuses it. Only the former leader knows these results.
func TestInDoubtDeadLetterReroutedOnlyIfAtLeastOnce(t *testing.T) {
	for strategy, copies := range map[string]int{"at-most-once": 0, "at-least-once": 1} {
		t.Run(strategy, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[0].Connect(t)
				s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", strategy)},
					mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(0)}, mq.QueueBind{Queue: "full", Exchange: "amq.fanout"},
					mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"})
				s.PublishTo(t, "", "q", "m", -1)
				s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
				brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), []string{"m"})
				s.MustChange(t, mq.QueueDelete{Name: "dead"}, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"})
				h.SetLeader(1, h.Nodes[1])
				brokertest.AdvanceTime(time.Minute)
				s.MustChange(t, mq.QueueDelete{Name: "full"})
				brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), slices.Repeat([]string{"m"}, copies))
				h.WantEmptyAndEqual(t)
			})
		})
	}
}

func TestOnlyAtLeastOnceDeadLettersEnterSuccessorOfDeletedQueue(t *testing.T) {
	for strategy, want := range map[string]int{"at-most-once": 0, "at-least-once": 20} {
		t.Run(strategy, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[0].Connect(t)
				s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(0)},
					mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(1), "x-dead-letter-strategy", strategy)})
				sent := s.PublishNumbers(t, "q", 20)
				brokertest.AdvanceTime(time.Second)
				s.MustChange(t, mq.QueueDelete{Name: "dead"}, mq.QueueDeclare{Name: "dead", Durable: true})
				got := s.GetUntilIdle(t, "dead")
				if !slices.Equal(got, sent[:want]) {
					t.Errorf("the new queue got %q, want %q", got, sent[:want])
				}
				h.WantEmptyAndEqual(t)
			})
		})
	}
}
