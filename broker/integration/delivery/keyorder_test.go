package delivery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/shard"
	"warren/broker/topology/arguments"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/mq/queuearg"
)

// keyedQueue is the queue "q", ordered by the header "k", with a client on the first node.
type keyedQueue struct {
	*brokertest.Client
	t  *testing.T
	h  *brokertest.Cluster
	in *brokertest.Inbox
}

func newKeyedQueue(t *testing.T, h *brokertest.Cluster, more ...any) *keyedQueue {
	q := &keyedQueue{h.Nodes[0].Connect(t), t, h, brokertest.NewInbox()}
	q.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(append(more, queuearg.GroupHeader, "k")...)})
	return q
}

// send publishes one message for each word. The word's first letter is the key, unless it is "-".
func (q *keyedQueue) send(words string) {
	acks := brokertest.NewConfirms()
	for i, body := range strings.Fields(words) {
		p := basic.Properties{Present: basic.HasHeaders | basic.HasPriority, Priority: uint8(i), Headers: brokertest.Args("k", strings.Trim(body[:1], "-"))}
		if _, err := q.Publish(q.t.Context(), &mq.Publish{Content: format.Encode("", "q", p, []byte(body)), ExpirationMs: -1, Confirm: acks, Tag: uint64(i + 1)}); err != nil {
			q.t.Fatal(err)
		}
	}
	q.Flush()
	brokertest.AdvanceTime(50 * time.Millisecond)
}

func (q *keyedQueue) consume() { q.MustConsume(q.t, mq.ConsumeSpec{Queue: "q"}, q.in) }

// want checks all deliveries so far.
func (q *keyedQueue) want(words string) {
	q.t.Helper()
	brokertest.AdvanceTime(50 * time.Millisecond)
	brokertest.WantBodies(q.t, q.in, strings.ReplaceAll(words, " ", ""))
}

// answer settles the latest delivery of a message.
func (q *keyedQueue) answer(v mq.Verdict, body string) {
	for _, d := range slices.Backward(q.in.All()) {
		if string(d.Content.Body()) == body {
			q.MustSettle(q.t, v, d)
			return
		}
	}
	q.t.Fatalf("%s was not delivered", body)
}

func withKeyedQueue(t *testing.T, queueArgs []any, test func(q *keyedQueue)) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) { test(newKeyedQueue(t, h, queueArgs...)) })
}

func TestKeyHasOneUnacknowledgedMessage(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} { // the priorities of a quorum queue do not apply
		t.Run(kind, func(t *testing.T) {
			withKeyedQueue(t, []any{"x-queue-type", kind}, func(q *keyedQueue) {
				q.send("a1 a2 b1 -1 -2 a3 b2")
				q.consume()
				q.want("a1 b1 -1 -2")
				q.answer(mq.Requeue, "a1")
				q.want("a1 b1 -1 -2 a1")
				q.answer(mq.Ack, "b1")
				q.want("a1 b1 -1 -2 a1 b2")
				q.answer(mq.Discard, "a1")
				q.want("a1 b1 -1 -2 a1 b2 a2")
			})
		})
	}
}

func TestKeyWaitsForCommitOfAcknowledgement(t *testing.T) {
	withKeyedQueue(t, nil, func(q *keyedQueue) {
		q.send("a1 a2")
		q.consume()
		q.want("a1")
		q.h.SetCommitDelay(1, time.Second)
		q.answer(mq.Ack, "a1")
		q.want("a1")
		brokertest.AdvanceTime(time.Second)
		q.want("a1 a2")
	})
}

func TestNewLeaderWithholdsKeyUntilItsHolderHasEnded(t *testing.T) {
	withKeyedQueue(t, nil, func(q *keyedQueue) {
		h := q.h
		q.send("a1 a2 b1 b2")
		h.Nodes[2].Connect(q.t).MustConsume(q.t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())
		brokertest.AdvanceTime(time.Second)
		q.consume()
		q.want("b1")
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		h.SetLeader(1, h.Nodes[1])
		brokertest.AdvanceTime(2 * shard.ResumeWait)
		q.send("c1 -1")
		q.want("b1 c1 -1")
		h.Crash(h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		q.want("b1 c1 -1 a1")
	})
}

func TestDelayedRetryHoldsBackOnlyItsKey(t *testing.T) {
	withKeyedQueue(t, []any{arguments.RetryType, "all", arguments.RetryMin, int32(10_000)}, func(q *keyedQueue) {
		q.send("a1 a2")
		q.consume()
		q.want("a1")
		q.answer(mq.Fail, "a1")
		q.send("b1")
		q.h.SetLeader(1, q.h.Nodes[1])
		brokertest.AdvanceTime(time.Second)
		q.want("a1 b1")
		brokertest.AdvanceTime(10 * time.Second)
		q.want("a1 b1 a1")
	})
}

func TestConsumerTimeoutRedeliversBeforeSuccessor(t *testing.T) {
	withKeyedQueue(t, []any{"x-consumer-timeout", int32(1000)}, func(q *keyedQueue) {
		q.send("a1 a2")
		q.h.Nodes[1].Connect(q.t).MustConsume(q.t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		brokertest.AdvanceTime(100 * time.Millisecond)
		q.consume()
		brokertest.AdvanceTime(2500 * time.Millisecond) // the first consumer has two turns
		q.want("a1")
	})
}

func TestBlockedDeadLetterReleasesItsKey(t *testing.T) {
	deadLetters := []any{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "missing", "x-dead-letter-strategy", "at-least-once", "x-delivery-limit", int32(0)}
	for name, verdict := range map[string]mq.Verdict{"rejected": mq.Discard, "over the delivery limit": mq.Fail} {
		t.Run(name, func(t *testing.T) {
			withKeyedQueue(t, deadLetters, func(q *keyedQueue) {
				q.send("a1 a2 a3")
				q.consume()
				q.want("a1")
				q.answer(verdict, "a1")
				q.want("a1 a2")
				q.h.SetLeader(1, q.h.Nodes[1])
				brokertest.AdvanceTime(time.Second)
				q.answer(mq.Ack, "a2")
				q.want("a1 a2 a3")
			})
		})
	}
}

func TestLateRejectDuringMoveKeepsItsKey(t *testing.T) {
	withKeyedQueue(t, []any{"x-queue-type", "classic"}, func(q *keyedQueue) {
		h, t := q.h, q.t
		q.send("a1 a2")
		former := h.Nodes[2].Connect(t)
		stale := former.MustGet(t, "q")
		former.MustSettle(t, mq.Requeue, stale)
		brokertest.AdvanceTime(time.Second)
		current := q.MustGet(t, "q")
		h.SetCommitDelay(1, time.Second)
		former.MustSettle(t, mq.Discard, stale)
		brokertest.AdvanceTime(100 * time.Millisecond)
		q.MustSettle(t, mq.Requeue, current)
		brokertest.AdvanceTime(100 * time.Millisecond)
		order := move.Order{To: browse.Destination{Queue: "missing"}}
		brokertest.WantMoved(t, h.Nodes[0].RunMove(t, "q", order), move.Failed, 0, 2)
		q.consume()
		brokertest.AdvanceTime(5 * time.Second)
		q.want("a1")
	})
}

func TestWaitingMessagesAreReady(t *testing.T) {
	for name, c := range map[string]struct {
		args []any
		then func(q *keyedQueue)
		want string
	}{
		"drop-head":      {[]any{"x-max-length", int32(1)}, func(*keyedQueue) {}, "a3"},
		"reject-publish": {[]any{"x-max-length", int32(1), "x-overflow", "reject-publish"}, func(*keyedQueue) {}, "a2"},
		"expiry":         {[]any{"x-message-ttl", int32(1000)}, func(q *keyedQueue) { brokertest.AdvanceTime(2 * time.Second); q.send("a4") }, "a4"},
		"purge":          {nil, func(q *keyedQueue) { q.MustChange(q.t, mq.QueuePurge{Name: "q"}); q.send("a4") }, "a4"},
	} {
		t.Run(name, func(t *testing.T) {
			withKeyedQueue(t, c.args, func(q *keyedQueue) {
				q.consume()
				q.send("a1")
				q.send("a2 a3")
				c.then(q)
				q.want("a1")
				if n := q.ReadyCount(q.t, "q"); n != 1 {
					q.t.Errorf("%d messages are ready, want 1", n)
				}
				q.answer(mq.Ack, "a1")
				q.want("a1" + c.want)
			})
		})
	}
}

func TestGetFollowsKeyOrder(t *testing.T) {
	withKeyedQueue(t, nil, func(q *keyedQueue) {
		q.send("a1 a2 b1 a3 a4")
		q.h.SetCommitDelay(1, 100*time.Millisecond)
		get := func(noAck bool, want string) mq.Delivery {
			d, ok, err := q.Get(q.t.Context(), "q", noAck)
			if err != nil || ok != (want != "") || ok && string(d.Content.Body()) != want {
				q.t.Fatalf("Get = %q, %v, %v, want %q", d.Content, ok, err, want)
			}
			return d
		}
		first := get(false, "a1")
		get(false, "b1")
		get(false, "")
		q.MustSettle(q.t, mq.Ack, first)
		q.MustSettle(q.t, mq.Discard, get(false, "a2"))
		get(true, "a3")
		get(true, "a4")
	})
}

func TestAutomaticAcksKeepKeyOrder(t *testing.T) {
	withKeyedQueue(t, nil, func(q *keyedQueue) {
		q.send("a1 a2 b1 a3")
		q.MustConsume(q.t, mq.ConsumeSpec{Queue: "q", NoAck: true}, q.in)
		q.want("a1 b1 a2 a3")
	})
}

func TestMovedQueueKeepsKeyOrder(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.AwaitLeaders(t)
		q := newKeyedQueue(t, h)
		q.send("a1 a2 b1")
		q.consume()
		q.want("a1 b1")
		h.RelocateWithLag(t, h.Nodes[2], 2)()
		q.send("c1")
		brokertest.AdvanceTime(2 * shard.ResumeWait)
		q.want("a1 b1 c1")
		q.answer(mq.Ack, "a1")
		q.want("a1 b1 c1 a2")
	})
}

func TestAKeyPassesTheBacklogOfAnotherOnDisk(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 3, 1, brokertest.TinyMemory, func(int, *broker.Options) {})
		h.AwaitLeaders(t)
		q := newKeyedQueue(t, h)
		q.send("a1" + strings.Repeat(" a"+strings.Repeat("x", 100), 10_000) + " b1")
		h.AwaitPageOut(t)

		h.SetLeader(h.GroupOf("q"), h.Nodes[1])
		q.consume()
		brokertest.AdvanceTime(time.Second)
		q.want("a1 b1")
	})
}

func TestKeysThatFillTheirMemoryAreReported(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		memory := budget.New(1 << 30)
		h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Limits.LookAheadKeys, o.Budget = 3, memory })
		h.AwaitLeaders(t)
		q, n := newKeyedQueue(t, h), h.Nodes[0]
		q.send("b1 b2 a1 a2 a3 c1 d1")
		q.consume()

		var stalls []shard.Stall
		for range 6 {
			brokertest.AdvanceTime(3 * time.Second)
			stalls = n.Stalls()
		}
		if len(stalls) != 1 || stalls[0].Kind != shard.LookAheadFull || stalls[0].Key != `"a"` || stalls[0].Messages != 2 {
			t.Errorf("stalls = %+v, want a full index with 2 messages of the key a", stalls)
		}

		account := memory.Account(budget.MessageKeys)
		if account.Used() == 0 {
			t.Error("the keys are not in the budget")
		}
		q.MustChange(t, mq.QueueDelete{Name: "q"})
		if brokertest.AdvanceTime(time.Second); account.Used() != 0 {
			t.Errorf("%d bytes are reserved after the deletion", account.Used())
		}
	})
}

func TestMoreKeysAreReadWhenTheBudgetAllows(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		memory := budget.New(1 << 30)
		account := memory.Account(budget.MessageKeys)
		h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Budget = memory })
		h.AwaitLeaders(t)
		q := newKeyedQueue(t, h)
		account.Add(account.Limit())
		q.send("a1 b1" + strings.Repeat(" a2 b2", 8000) + " c1")
		q.consume()
		q.want("a1 b1")

		account.Release(account.Limit())
		brokertest.AdvanceTime(2 * time.Second)
		q.want("a1 b1 c1")
	})
}

func TestKeyedDeclarationsAreChecked(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	declare := func(a ...any) error {
		_, err := h.Nodes[0].Connect(t).Change(t.Context(), mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(a...)})
		return err
	}
	for text, a := range map[string][]any{
		"name of a header":              {queuearg.GroupHeader, ""},
		"unacceptable_type":             {queuearg.GroupHeader, int32(1)},
		"longer than 255":               {queuearg.GroupHeader, strings.Repeat("k", 256)},
		"with x-max-priority":           {queuearg.GroupHeader, "k", "x-max-priority", int32(3)},
		"with x-single-active-consumer": {queuearg.GroupHeader, "k", "x-single-active-consumer", true},
		"rabbit_stream_queue":           {queuearg.GroupHeader, "k", "x-queue-type", "stream"},
	} {
		brokertest.WantCode(t, declare(a...), mq.PreconditionFailed, text)
	}
	if err := declare(queuearg.GroupHeader, "k"); err != nil {
		t.Fatal(err)
	}
	brokertest.WantCode(t, declare(), mq.PreconditionFailed, "inequivalent arg 'x-group-header'")
}
