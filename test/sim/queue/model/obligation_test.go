package model

import (
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func (b *historyBuilder) reportDepth(queue string, ready int, removals *history.Removals) {
	b.Depths = append(b.Depths, history.Depth{Span: b.nextSpan(), Queue: queue, Ready: ready, Removals: removals})
}

// expireBeforeDepth lets a message expire in q, which still reports it as ready. Its dead letter is received
// from the queue named dead, which is declared by then.
func (b *historyBuilder) expireBeforeDepth(args ops.Table) {
	args["x-message-ttl"], args["x-dead-letter-exchange"], args["x-dead-letter-routing-key"] = 1000, "", "dead"
	b.declare("q", args)
	m := b.publish("q")
	b.reportDepth("q", 1, nil)
	b.declare("dead", nil)
	b.get("dead", m.ID, ops.Ack, history.Death{Queue: "q", Reason: reasonExpired, Count: 1})
}

// consume starts a consumer that never ends.
func (b *historyBuilder) consume(queue string, prefetch int) *history.Consumer {
	c := &history.Consumer{Start: b.addRequest(ops.Step{Op: ops.Consume, Queue: queue}), Prefetch: prefetch, End: span{From: never, To: never}}
	b.Consumers = append(b.Consumers, c)
	return c
}

func (b *historyBuilder) deliver(c *history.Consumer, message int, at, ackedAt timestamp) *history.Delivery {
	d := &history.Delivery{Message: message, At: at, Request: c.Start, Consumer: c, Settlement: ops.Ack, SettledAt: ackedAt}
	b.Deliveries = append(b.Deliveries, d)
	return d
}

// switchNode makes the later events use a channel on another node.
func (b *historyBuilder) switchNode(node int) {
	open := span{From: never, To: never}
	b.channel = &history.Channel{Connection: &history.Connection{Node: node, End: open}, End: open}
	b.Channels = append(b.Channels, b.channel)
}

func (b *historyBuilder) isolate(node int, lasts time.Duration) {
	from := b.nextSpan().From
	b.Faults = append(b.Faults, history.Fault{Fault: fault.Fault{Kind: fault.Isolate, Lasts: lasts}, Span: span{From: from, To: from + lasts}, NodeNumber: node})
}

func TestObligations(t *testing.T) {
	checkPairs(t, []historyPair{
		{"an expired message is not delivered", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-message-ttl": choose(invalid, 60_000, 1000)})
			b.get("q", b.publish("q").ID, ops.Ack)
		}},
		{"a length limit drops the head", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-length": choose(invalid, 2, 1)})
			first, second := b.publish("q"), b.publish("q")
			b.get("q", first.ID, ops.Ack)
			b.get("q", second.ID, ops.Ack)
		}},
		{"a higher priority is delivered first", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-priority": 5})
			low, high := b.publish("q"), b.publish("q")
			high.Priority = 2
			b.get("q", choose(invalid, high, low).ID, ops.Ack)
			b.get("q", choose(invalid, low, high).ID, ops.Ack)
		}},
		{"the delivery count never falls", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-delivery-limit": 5})
			id := b.publish("q").ID
			b.get("q", id, ops.Fail)
			for i, count := range []int64{1, choose[int64](invalid, 2, 0)} {
				d := b.get("q", id, choose(i == 1, ops.Fail, ops.Ack))
				d.Redelivered, d.HasCounts, d.DeliveryCount = true, true, count
			}
		}},
		{"only the active consumer is served", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-single-active-consumer": true})
			active, waiting := b.consume("q", 0), b.consume("q", 0)
			for _, c := range []*history.Consumer{active, choose(invalid, active, waiting)} {
				m := b.publish("q")
				b.deliver(c, m.ID, m.To+1, m.To+2)
			}
		}},
	})
}

func TestMessageRemainsUntilItExpires(t *testing.T) {
	checkPairs(t, []historyPair{
		{"the queue is not empty", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-message-ttl": choose(invalid, 9000, 11_000)})
			b.publish("q")
			b.getEmpty("q")
		}},
		{"only a move may withdraw it for a while", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-message-ttl": 60_000})
			b.publish("q")
			b.addRequest(ops.Step{Op: ops.MoveMessages, Queue: "q", ToOrigin: true, Copy: invalid}).Outcome = history.Unknown
			b.getEmpty("q")
		}},
		{"a later message does not overtake it", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q").TTLMs = choose(invalid, 19_000, 21_000)
			b.get("q", b.publish("q").ID, ops.Ack)
		}},
	})
}

func TestDepthsAndRemovals(t *testing.T) {
	checkPairs(t, []historyPair{
		{"the depth includes every message", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			m := b.publish("q")
			b.reportDepth("q", choose(invalid, 1, 0), nil)
			b.get("q", m.ID, ops.Ack)
		}},
		{"the depth excludes acknowledged messages", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.get("q", b.publish("q").ID, ops.Ack)
			b.reportDepth("q", choose(invalid, 0, 1), nil)
		}},
		{"a rejected message counts only while its dead letter may wait", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", choose(invalid, ops.Table{"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once"}, nil))
			b.get("q", b.publish("q").ID, ops.Reject)
			b.Depths = append(b.Depths, history.Depth{Span: b.nextSpan(), Queue: "q", Unacked: 1})
		}},
		{"an idle queue removes expired messages", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-message-ttl": 1000})
			b.publish("q")
			b.reportDepth("q", choose(invalid, 0, 1), nil)
		}},
		{"an expired message counts only while its own destination may be full", Obligation, func(b *historyBuilder, invalid bool) {
			full := ops.Table{"x-max-length": 1, "x-overflow": "reject-publish"}
			b.declare("dead", choose(invalid, full, nil))
			b.declare("other", full)
			b.expireBeforeDepth(ops.Table{})
		}},
		{"an expired message counts only while its destination may be missing", Obligation, func(b *historyBuilder, invalid bool) {
			if invalid {
				b.declare("dead", nil)
			}
			b.expireBeforeDepth(ops.Table{"x-dead-letter-strategy": "at-least-once"})
		}},
		{"the depth includes a message until it expires", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-message-ttl": choose(invalid, 9000, 11_000)})
			b.publish("q")
			b.reportDepth("q", 0, nil)
		}},
		{"an idle queue keeps its length limit", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-length": 1})
			b.publish("q")
			last := b.publish("q")
			b.reportDepth("q", choose(invalid, 1, 2), nil)
			b.get("q", last.ID, ops.Ack)
		}},
		{"a removal has its true reason", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.get("q", b.publish("q").ID, ops.Ack)
			b.reportDepth("q", 0, &history.Removals{Enqueued: 1, Reasons: map[string]int{choose(invalid, "acknowledged", "expired"): 1}})
		}},
		{"the counters add up", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			m := b.publish("q")
			b.reportDepth("q", 1, &history.Removals{Enqueued: 1, Present: choose(invalid, 1, 0)})
			b.get("q", m.ID, ops.Ack)
		}},
	})
}

func TestIsolationExcusesOnlyItsNode(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a held message is delivered again only if its node is isolated", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			m := b.publish("q")
			held := b.get("q", m.ID, ops.Ack)
			b.isolate(choose(invalid, 0, 2), 5*time.Second)
			b.switchNode(1)
			b.get("q", m.ID, ops.Ack).Redelivered = true
			held.SettledAt = b.nextSpan().From
		}},
		{"an isolated node must not deliver a message as new after another node", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			first, second, local := b.publish("q"), b.publish("q"), b.consume("q", 1)
			held := b.deliver(local, first.ID, b.nextSpan().From, 0)
			b.isolate(0, time.Minute)
			b.switchNode(1)
			deliverLocally := func() {
				held.SettledAt = b.nextSpan().From
				b.deliver(local, second.ID, held.SettledAt+1, held.SettledAt+2)
			}
			getRemotely := func() { b.get("q", second.ID, ops.Ack).Redelivered = true }
			choose(invalid, deliverLocally, getRemotely)()
			choose(invalid, getRemotely, deliverLocally)()
		}},
	})
}

func TestErasureIsNoticedUnlessLossIsPermitted(t *testing.T) {
	for _, ttl := range []ops.Table{nil, {"x-message-ttl": 15_000}} {
		b := newHistoryBuilder()
		b.declare("q", ttl)
		b.get("q", b.publish("q").ID, ops.Ack)
		noticed, ok := NoticesErasure(&b.History, Broker{Latency: 100 * time.Millisecond}, func(int) int { return 0 })
		if want := ttl == nil; !ok || noticed != want {
			t.Errorf("NoticesErasure with the arguments %v = %v, %v; want %v, true", ttl, noticed, ok, want)
		}
	}
}
