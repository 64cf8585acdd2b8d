package model

import (
	"math"
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// choose returns validValue when building the valid history of a historyPair, and invalidValue otherwise.
func choose[T any](invalid bool, validValue, invalidValue T) T {
	if invalid {
		return invalidValue
	}
	return validValue
}

func TestExemptionsAreNarrow(t *testing.T) {
	checkPairs(t, []historyPair{
		{"tail position is reused only after queue deletion", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			if !invalid {
				b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			}
			b.Tails = []*history.Tail{{Step: ops.Step{Queue: "q"}, Messages: []history.TailMessage{{Message: 0, Position: 1}, {Message: 1, Position: 1}}}}
		}},
		{"a dead letter reaches two queues of x-random only if another exchange may have routed it", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			for _, x := range []string{"fanout", "x-random"} {
				b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: x, Type: x})
				for _, q := range []string{"a", "b"} {
					b.declare(q, nil)
					b.addRequest(ops.Step{Op: ops.Bind, Exchange: x, ToQueue: q})
				}
			}
			b.addRequest(ops.Step{Op: ops.SetPolicy, Pattern: "^q$", Args: ops.Table{"dead-letter-exchange": choose(invalid, "fanout", "x-random")}})
			b.addRequest(ops.Step{Op: ops.SetPolicy, Pattern: "^q$", Args: ops.Table{"dead-letter-exchange": "x-random"}}).Outcome = history.Unknown
			b.get("q", b.publish("q").ID, ops.Reject)
			b.get("a", 0, ops.Ack, rejectedDeath("q"))
			b.get("b", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"transient queue that survived a fault must keep its messages", Conservation, func(b *historyBuilder, invalid bool) {
			b.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: true})
			b.nextSpan()
			b.addFault(fault.Kill)
			if invalid {
				b.getEmpty("q")
			}
			b.publish("q")
		}},
		{"no-ack delivery may be lost after a kill but not during metadata lag", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			b.get("q", b.publish("q").ID, ops.Ack).Request.NoAck = true
			b.addFault(choose(invalid, fault.Kill, fault.LagMetadata))
		}},
		{"unbind after the reject must not drop the dead letter", Conservation, func(b *historyBuilder, invalid bool) {
			binding := ops.Step{Op: ops.Bind, Exchange: "x", ToQueue: "dead"}
			b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "x", Type: "fanout"})
			b.declare("q", ops.Table{"x-dead-letter-exchange": "x"})
			b.declare("dead", nil)
			b.addRequest(binding)
			reject := b.get("q", b.publish("q").ID, ops.Reject)
			binding.Op = ops.Unbind
			if unbind := b.addRequest(binding); !invalid {
				unbind.From = reject.SettledAt
			}
		}},
		{"unroutable dead letters fill a queue only in at-least-once mode", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			b.declare("dead", ops.Table{
				"x-max-length": 9, "x-overflow": "reject-publish", "x-dead-letter-exchange": "missing",
				"x-dead-letter-strategy": choose(invalid, "at-least-once", "at-most-once"),
			})
			b.get("dead", b.publish("dead").ID, ops.Reject)
			b.get("q", b.publish("q").ID, ops.Reject)
		}},
		{"purge does not explain an earlier loss", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			if invalid {
				b.getEmpty("q")
			}
			b.addRequest(ops.Step{Op: ops.Purge, Queue: "q"})
		}},
		{"a long delay outlasts the run", Conservation, func(b *historyBuilder, invalid bool) {
			b.publishDelayed("q", choose[int64](invalid, math.MaxInt64, 1))
		}},
		{"a long delay does not end at once", Origin, func(b *historyBuilder, invalid bool) {
			b.get("q", b.publishDelayed("q", choose[int64](invalid, 1, math.MaxInt64)), ops.Ack)
		}},
		{"delayed message is deduplicated on its second pass through an exchange", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "filter", Type: dedupExchange})
			b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "delay", Type: delayedExchange, Args: ops.Table{"x-delayed-type": "fanout"}})
			b.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "q"})
			b.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToExchange: "delay"})
			b.addRequest(ops.Step{Op: ops.Bind, Exchange: "delay", ToExchange: choose(invalid, "filter", ""), ToQueue: choose(invalid, "", "q")})
			m := b.publish("")
			m.Exchange, m.DedupKey, m.DelayMs = "filter", "k", 60_000
			b.get("q", m.ID, ops.Ack)
		}},
		{"dead letter may pass deduplication before the original arrives", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.declare("full", ops.Table{"x-max-length": 0, "x-dead-letter-exchange": "filter"})
			b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "filter", Type: dedupExchange})
			b.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "q"})
			b.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "full"})
			m := b.publish("")
			m.Exchange, m.DedupKey = "filter", "k"
			if !invalid {
				b.get("q", m.ID, ops.Ack, history.Death{Queue: "full", Reason: reasonMaxLength, Count: 1})
			}
		}},
		{"deduplication key is recorded only for an accepted message", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx"})
			b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "filter", Type: dedupExchange})
			b.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "q"})
			first, retry := b.publish(""), b.publish("")
			first.Exchange, first.DedupKey, first.Outcome = "filter", "k", history.Unknown
			retry.Exchange, retry.DedupKey = "filter", "k"
			if !invalid {
				b.get("q", first.ID, ops.Ack)
			}
		}},
		{"a refused message follows a policy that is set during its publish", Origin, func(b *historyBuilder, invalid bool) {
			policy := ops.Step{Op: ops.SetPolicy, Name: "p", Pattern: "^q", Args: ops.Table{"max-length": 0, "overflow": "reject-publish-dlx", "dead-letter-exchange": "missing"}}
			b.declare("q", nil)
			b.declare("dead", nil)
			b.addRequest(policy)
			m := b.publish("q")
			m.Outcome = history.Unknown
			policy.Args = ops.Table{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}
			if change := b.addRequest(policy); !invalid {
				change.Span = m.Span
			}
			b.get("dead", m.ID, ops.Ack, history.Death{Queue: "q", Reason: reasonMaxLength, Count: 1})
		}},
		{"TTL longer than the run must not drop the message", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q").TTLMs = choose(invalid, 1000, 3_600_000)
		}},
		{"length limit counts only messages queued at the same time", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-length": 2})
			b.publish("q")
			b.publish("q")
			if invalid {
				b.get("q", 1, ops.Ack)
			}
			b.publish("q")
			if !invalid {
				b.get("q", 1, ops.Ack)
			}
			b.get("q", 2, ops.Ack)
		}},
	})
}

func TestRecoveryMayUndoDeletion(t *testing.T) {
	checkPairs(t, []historyPair{
		{"deleted queue may be missing until the recovery", Progress, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.nextSpan()
			b.addFault(fault.Kill)
			b.Faults[0].To += 30 * time.Second
			if !invalid {
				b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			}
			get := b.addRequest(ops.Step{Op: ops.Get, Queue: "q"})
			get.Outcome, get.Code = history.Refused, notFound
			b.nextSpan()
			b.addFault(fault.Recover)
			b.Faults[1].LosesData = true
			b.nextSpan()
			b.getEmpty("q")
		}},
	})
}

func TestResendToRedeclaredQueue(t *testing.T) {
	deliverDeadLetterTwice := func(b *historyBuilder, strategy string, failover, deletion bool) {
		b.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-dead-letter-strategy": strategy})
		b.declare("dead", nil)
		b.get("q", b.publish("q").ID, ops.Reject)
		b.get("dead", 0, ops.Ack, rejectedDeath("q"))
		b.nextSpan()
		if failover {
			b.addFault(fault.Kill)
		}
		if deletion {
			b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "dead"})
			b.declare("dead", nil)
		}
		b.get("dead", 0, ops.Ack, rejectedDeath("q"))
	}
	checkPairs(t, []historyPair{
		{"resend requires at-least-once dead-lettering", Uniqueness, func(b *historyBuilder, invalid bool) {
			deliverDeadLetterTwice(b, choose(invalid, "at-least-once", "at-most-once"), true, true)
		}},
		{"resend requires a failover", Uniqueness, func(b *historyBuilder, invalid bool) { deliverDeadLetterTwice(b, "at-least-once", !invalid, true) }},
		{"resend requires a redeclared destination", Uniqueness, func(b *historyBuilder, invalid bool) { deliverDeadLetterTwice(b, "at-least-once", true, !invalid) }},
	})
}

func TestMessageNotReadyDuringMove(t *testing.T) {
	// runDuringMove runs a request within a move that finds no destination.
	runDuringMove := func(b *historyBuilder, copies bool, request func()) {
		move := b.addRequest(ops.Step{Op: ops.MoveMessages, Queue: "q", ToQueue: "missing", Copy: copies})
		request()
		move.To = b.now + time.Second
	}
	checkPairs(t, []historyPair{
		{"purge may miss the message during the move but not after it", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			purge := func() { b.addRequest(ops.Step{Op: ops.Purge, Queue: "q"}) }
			runDuringMove(b, false, purge)
			if invalid {
				purge()
			}
			b.get("q", 0, ops.Ack)
		}},
		{"message may be overtaken during a move but not during a copy", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			b.publish("q")
			runDuringMove(b, invalid, func() { b.get("q", 1, ops.Ack) })
			b.get("q", 0, ops.Ack)
		}},
	})
}

func TestSettlementEffectAndOrder(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a committed ack survives a power failure", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.channel.Transactional = invalid
			d := b.get("q", b.publish("q").ID, ops.Ack)
			d.SettledAt += time.Second
			d.CommittedAt = choose(invalid, 0, d.SettledAt+time.Millisecond)
			b.now = d.SettledAt + 2*time.Millisecond
			b.addFault(fault.PowerOff)
			b.get("q", 0, ops.Ack).Redelivered = true
		}},
		{"no-ack delivery may be repeated only shortly after a fault", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			b.addFault(fault.Grow)
			b.now -= choose(invalid, 5*time.Second, 0)
			b.get("q", 0, ops.Ack).Request.NoAck = true
			redelivery := b.get("q", 0, ops.Ack)
			redelivery.Redelivered, redelivery.Request.NoAck = true, true
		}},
		{"requeued message may be overtaken only before the consumer is cancelled", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.get("q", b.publish("q").ID, ops.Requeue)
			consumer := &history.Consumer{Start: b.addRequest(ops.Step{Op: ops.Consume, Queue: "q"}), Ending: history.Cancelled, End: b.nextSpan()}
			b.Consumers = append(b.Consumers, consumer)
			b.get("q", b.publish("q").ID, ops.Ack)
			if !invalid {
				consumer.End = b.nextSpan()
			}
			b.get("q", 0, ops.Ack).Redelivered = true
		}},
		{"committed reject may use a later policy only during a fault", Origin, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.declare("dead", nil)
			rejection := b.get("q", b.publish("q").ID, ops.Reject)
			rejection.CommittedAt = rejection.SettledAt + 1
			if !invalid {
				b.addFault(fault.LagMetadata)
			}
			b.now -= 9 * time.Second
			b.addRequest(ops.Step{Op: ops.SetPolicy, Pattern: "^q$", Args: ops.Table{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}})
			b.get("dead", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"dead letters keep the order of their rejects", Order, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			b.get("q", b.publish("q").ID, ops.Reject)
			b.get("q", b.publish("q").ID, ops.Reject)
			b.get("dead", choose(invalid, 0, 1), ops.Ack, rejectedDeath("q"))
			b.get("dead", choose(invalid, 1, 0), ops.Ack, rejectedDeath("q"))
		}},
		{"backup must not contain an acknowledged message", Backup, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.get("q", b.publish("q").ID, ops.Ack)
			b.addRequest(ops.Step{Op: ops.Backup}).SavedMessages = choose(invalid, nil, []history.SavedMessage{{Queue: "q"}})
		}},
	})
}

func TestDirectReplyLostOnNodeFailure(t *testing.T) {
	checkPairs(t, []historyPair{
		{"reply may be lost after a kill but not when a group lags", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			requester := &history.Consumer{Start: b.addRequest(ops.Step{}), End: span{From: time.Hour, To: time.Hour}}
			reply := b.publish("nowhere")
			reply.Requester = requester
			b.addFault(choose(invalid, fault.Kill, fault.LagGroup))
		}},
	})
}
