package model

import (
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
		{"tail position is reused only after queue deletion", Uniqueness, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			if !wrong {
				s.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			}
			s.Tails = []*history.Tail{{Step: ops.Step{Queue: "q"}, Messages: []history.TailMessage{{Message: 0, Position: 1}, {Message: 1, Position: 1}}}}
		}},
		{"a dead letter reaches two queues of x-random only if another exchange may have routed it", Uniqueness, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			for _, x := range []string{"fanout", "x-random"} {
				s.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: x, Type: x})
				for _, q := range []string{"a", "b"} {
					s.declare(q, nil)
					s.addRequest(ops.Step{Op: ops.Bind, Exchange: x, ToQueue: q})
				}
			}
			s.addRequest(ops.Step{Op: ops.SetPolicy, Pattern: "^q$", Args: ops.Table{"dead-letter-exchange": choose(wrong, "fanout", "x-random")}})
			s.addRequest(ops.Step{Op: ops.SetPolicy, Pattern: "^q$", Args: ops.Table{"dead-letter-exchange": "x-random"}}).Outcome = history.Unknown
			s.get("q", s.publish("q").ID, ops.Reject)
			s.get("a", 0, ops.Ack, rejectedDeath("q"))
			s.get("b", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"transient queue that survived a fault must keep its messages", Conservation, func(s *historyBuilder, wrong bool) {
			s.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: true})
			s.nextSpan()
			s.addFault(fault.Kill)
			if wrong {
				s.getEmpty("q")
			}
			s.publish("q")
		}},
		{"no-ack delivery may be lost after a kill but not during metadata lag", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q")
			s.get("q", s.publish("q").ID, ops.Ack).Request.NoAck = true
			s.addFault(choose(wrong, fault.Kill, fault.LagMetadata))
		}},
		{"unbind after the reject must not drop the dead letter", Conservation, func(s *historyBuilder, wrong bool) {
			binding := ops.Step{Op: ops.Bind, Exchange: "x", ToQueue: "dead"}
			s.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "x", Type: "fanout"})
			s.declare("q", ops.Table{"x-dead-letter-exchange": "x"})
			s.declare("dead", nil)
			s.addRequest(binding)
			reject := s.get("q", s.publish("q").ID, ops.Reject)
			binding.Op = ops.Unbind
			if unbind := s.addRequest(binding); !wrong {
				unbind.From = reject.SettledAt
			}
		}},
		{"unroutable dead letters fill a queue only in at-least-once mode", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			s.declare("dead", ops.Table{
				"x-max-length": 9, "x-overflow": "reject-publish", "x-dead-letter-exchange": "missing",
				"x-dead-letter-strategy": choose(wrong, "at-least-once", "at-most-once"),
			})
			s.get("dead", s.publish("dead").ID, ops.Reject)
			s.get("q", s.publish("q").ID, ops.Reject)
		}},
		{"purge does not explain an earlier loss", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q")
			if wrong {
				s.getEmpty("q")
			}
			s.addRequest(ops.Step{Op: ops.Purge, Queue: "q"})
		}},
		{"delayed message is deduplicated on its second pass through an exchange", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "filter", Type: dedupExchange})
			s.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "delay", Type: delayedExchange, Args: ops.Table{"x-delayed-type": "fanout"}})
			s.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "q"})
			s.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToExchange: "delay"})
			s.addRequest(ops.Step{Op: ops.Bind, Exchange: "delay", ToExchange: choose(wrong, "filter", ""), ToQueue: choose(wrong, "", "q")})
			m := s.publish("")
			m.Exchange, m.DedupKey, m.DelayMs = "filter", "k", 60_000
			s.get("q", m.ID, ops.Ack)
		}},
		{"dead letter may pass deduplication before the original arrives", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.declare("full", ops.Table{"x-max-length": 0, "x-dead-letter-exchange": "filter"})
			s.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "filter", Type: dedupExchange})
			s.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "q"})
			s.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "full"})
			m := s.publish("")
			m.Exchange, m.DedupKey = "filter", "k"
			if !wrong {
				s.get("q", m.ID, ops.Ack, history.Death{Queue: "full", Reason: reasonMaxLength, Count: 1})
			}
		}},
		{"deduplication key is recorded only for an accepted message", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx"})
			s.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "filter", Type: dedupExchange})
			s.addRequest(ops.Step{Op: ops.Bind, Exchange: "filter", ToQueue: "q"})
			first, retry := s.publish(""), s.publish("")
			first.Exchange, first.DedupKey, first.Outcome = "filter", "k", history.Unknown
			retry.Exchange, retry.DedupKey = "filter", "k"
			if !wrong {
				s.get("q", first.ID, ops.Ack)
			}
		}},
		{"a refused message follows a policy that is set during its publish", Origin, func(s *historyBuilder, wrong bool) {
			policy := ops.Step{Op: ops.SetPolicy, Name: "p", Pattern: "^q", Args: ops.Table{"max-length": 0, "overflow": "reject-publish-dlx", "dead-letter-exchange": "missing"}}
			s.declare("q", nil)
			s.declare("dead", nil)
			s.addRequest(policy)
			m := s.publish("q")
			m.Outcome = history.Unknown
			policy.Args = ops.Table{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}
			if change := s.addRequest(policy); !wrong {
				change.Span = m.Span
			}
			s.get("dead", m.ID, ops.Ack, history.Death{Queue: "q", Reason: reasonMaxLength, Count: 1})
		}},
		{"TTL longer than the run must not drop the message", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q").TTLMs = choose(wrong, 1000, 3_600_000)
		}},
		{"length limit counts only messages queued at the same time", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-max-length": 2})
			s.publish("q")
			s.publish("q")
			if wrong {
				s.get("q", 1, ops.Ack)
			}
			s.publish("q")
			if !wrong {
				s.get("q", 1, ops.Ack)
			}
			s.get("q", 2, ops.Ack)
		}},
	})
}

func TestRecoveryMayUndoDeletion(t *testing.T) {
	checkPairs(t, []historyPair{
		{"deleted queue may be missing until the recovery", Progress, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.nextSpan()
			s.addFault(fault.Kill)
			s.Faults[0].To += 30 * time.Second
			if !wrong {
				s.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			}
			get := s.addRequest(ops.Step{Op: ops.Get, Queue: "q"})
			get.Outcome, get.Code = history.Refused, notFound
			s.nextSpan()
			s.addFault(fault.Recover)
			s.Faults[1].LosesData = true
			s.nextSpan()
			s.getEmpty("q")
		}},
	})
}

func TestResendToRedeclaredQueue(t *testing.T) {
	deliverDeadLetterTwice := func(s *historyBuilder, strategy string, failover, deletion bool) {
		s.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-dead-letter-strategy": strategy})
		s.declare("dead", nil)
		s.get("q", s.publish("q").ID, ops.Reject)
		s.get("dead", 0, ops.Ack, rejectedDeath("q"))
		s.nextSpan()
		if failover {
			s.addFault(fault.Kill)
		}
		if deletion {
			s.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "dead"})
			s.declare("dead", nil)
		}
		s.get("dead", 0, ops.Ack, rejectedDeath("q"))
	}
	checkPairs(t, []historyPair{
		{"resend requires at-least-once dead-lettering", Uniqueness, func(s *historyBuilder, wrong bool) {
			deliverDeadLetterTwice(s, choose(wrong, "at-least-once", "at-most-once"), true, true)
		}},
		{"resend requires a failover", Uniqueness, func(s *historyBuilder, wrong bool) { deliverDeadLetterTwice(s, "at-least-once", !wrong, true) }},
		{"resend requires a redeclared destination", Uniqueness, func(s *historyBuilder, wrong bool) { deliverDeadLetterTwice(s, "at-least-once", true, !wrong) }},
	})
}

func TestMessageNotReadyDuringMove(t *testing.T) {
	// runDuringMove runs a request within a move that finds no destination.
	runDuringMove := func(s *historyBuilder, copies bool, request func()) {
		move := s.addRequest(ops.Step{Op: ops.MoveMessages, Queue: "q", ToQueue: "missing", Copy: copies})
		request()
		move.To = s.now + time.Second
	}
	checkPairs(t, []historyPair{
		{"purge may miss the message during the move but not after it", Order, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q")
			purge := func() { s.addRequest(ops.Step{Op: ops.Purge, Queue: "q"}) }
			runDuringMove(s, false, purge)
			if wrong {
				purge()
			}
			s.get("q", 0, ops.Ack)
		}},
		{"message may be overtaken during a move but not during a copy", Order, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q")
			s.publish("q")
			runDuringMove(s, wrong, func() { s.get("q", 1, ops.Ack) })
			s.get("q", 0, ops.Ack)
		}},
	})
}

func TestSettlementEffectAndOrder(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a committed ack survives a power failure", Uniqueness, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.channel.Transactional = wrong
			d := s.get("q", s.publish("q").ID, ops.Ack)
			d.SettledAt += time.Second
			d.CommittedAt = choose(wrong, 0, d.SettledAt+time.Millisecond)
			s.now = d.SettledAt + 2*time.Millisecond
			s.addFault(fault.PowerOff)
			s.get("q", 0, ops.Ack).Redelivered = true
		}},
		{"no-ack delivery may be repeated only shortly after a fault", Uniqueness, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q")
			s.addFault(fault.Grow)
			s.now -= choose(wrong, 5*time.Second, 0)
			s.get("q", 0, ops.Ack).Request.NoAck = true
			redelivery := s.get("q", 0, ops.Ack)
			redelivery.Redelivered, redelivery.Request.NoAck = true, true
		}},
		{"requeued message may be overtaken only before the consumer is cancelled", Order, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.get("q", s.publish("q").ID, ops.Requeue)
			consumer := &history.Consumer{Start: s.addRequest(ops.Step{Op: ops.Consume, Queue: "q"}), Ending: history.Cancelled, End: s.nextSpan()}
			s.Consumers = append(s.Consumers, consumer)
			s.get("q", s.publish("q").ID, ops.Ack)
			if !wrong {
				consumer.End = s.nextSpan()
			}
			s.get("q", 0, ops.Ack).Redelivered = true
		}},
		{"committed reject may use a later policy only during a fault", Origin, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.declare("dead", nil)
			rejection := s.get("q", s.publish("q").ID, ops.Reject)
			rejection.CommittedAt = rejection.SettledAt + 1
			if !wrong {
				s.addFault(fault.LagMetadata)
			}
			s.now -= 9 * time.Second
			s.addRequest(ops.Step{Op: ops.SetPolicy, Pattern: "^q$", Args: ops.Table{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}})
			s.get("dead", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"dead letters keep the order of their rejects", Order, func(s *historyBuilder, wrong bool) {
			s.declareWithDeadLetters()
			s.get("q", s.publish("q").ID, ops.Reject)
			s.get("q", s.publish("q").ID, ops.Reject)
			s.get("dead", choose(wrong, 0, 1), ops.Ack, rejectedDeath("q"))
			s.get("dead", choose(wrong, 1, 0), ops.Ack, rejectedDeath("q"))
		}},
		{"backup must not contain an acknowledged message", Backup, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.get("q", s.publish("q").ID, ops.Ack)
			s.addRequest(ops.Step{Op: ops.Backup}).SavedMessages = choose(wrong, nil, []history.SavedMessage{{Queue: "q"}})
		}},
	})
}

func TestDirectReplyLostOnNodeFailure(t *testing.T) {
	checkPairs(t, []historyPair{
		{"reply may be lost after a kill but not when a group lags", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			requester := &history.Consumer{Start: s.addRequest(ops.Step{}), End: span{From: time.Hour, To: time.Hour}}
			reply := s.publish("nowhere")
			reply.Requester = requester
			s.addFault(choose(wrong, fault.Kill, fault.LagGroup))
		}},
	})
}
