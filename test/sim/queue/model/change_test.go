package model

import (
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func (b *historyBuilder) change(set ops.Table, unset ...string) *history.Request {
	return b.addRequest(ops.Step{Op: ops.ChangeQueue, Queue: "q", Args: set, Unset: unset})
}

func (b *historyBuilder) finishChange() *history.Request {
	return b.addRequest(ops.Step{Op: ops.FinishChange, Queue: "q"})
}

func (b *historyBuilder) declareInVain(args ops.Table) {
	r := b.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: "q", Args: args})
	r.Outcome, r.Error = history.Refused, "PRECONDITION_FAILED - inequivalent arg"
}

func TestChangedDeclarations(t *testing.T) {
	ttl := ops.Table{"x-message-ttl": 100}
	checkPairs(t, []historyPair{
		{"the old declaration is accepted until the change is finished", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.change(ttl)
			b.finishChange().Outcome = choose(invalid, history.Unknown, history.Done)
			b.declare("q", nil)
		}},
		{"the old declaration is refused only if the change may be finished", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.change(ttl)
			b.finishChange().Outcome = choose(invalid, history.Unknown, history.Refused)
			b.declareInVain(nil)
		}},
		{"the new declaration is refused only if the change may have failed", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.change(ttl).Outcome = choose(invalid, history.Unknown, history.Done)
			b.addFault(fault.Kill)
			b.declareInVain(ttl)
		}},
		{"a fixed argument does not change", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.change(ops.Table{"x-queue-type": "quorum"}).Outcome = choose(invalid, history.Refused, history.Done)
		}},
		{"a valid change fails only during a fault", Progress, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.change(ttl).Outcome = history.Unknown
			if !invalid {
				b.addFault(fault.Kill)
			}
		}},
		{"the old declaration changes nothing, unless it creates the queue anew", Obligation, func(b *historyBuilder, invalid bool) {
			transient := ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: true}
			b.addRequest(transient)
			b.change(ttl)
			b.nextSpan()
			if !invalid {
				b.addFault(fault.Kill)
			}
			b.addRequest(transient)
			b.get("q", b.publish("q").ID, ops.Ack)
		}},
	})
}

func TestEffectsOfChanges(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a message keeps its TTL", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			if invalid {
				b.publish("q")
			}
			b.change(ops.Table{"x-message-ttl": 100})
			b.publish("q")
		}},
		{"present messages are sorted by the new priorities", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{ops.MaxPriority: 1})
			b.publish("q").Priority = 1
			b.publish("q").Priority = 2
			b.change(ops.Table{ops.MaxPriority: 3})
			b.get("q", choose(invalid, 1, 0), ops.Ack)
			b.get("q", choose(invalid, 0, 1), ops.Ack)
		}},
		{"without priorities, present messages return to the order of their arrival", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{ops.MaxPriority: 3})
			b.publish("q")
			b.publish("q").Priority = 2
			b.change(nil, ops.MaxPriority)
			b.get("q", choose(invalid, 0, 1), ops.Ack)
			b.get("q", choose(invalid, 1, 0), ops.Ack)
		}},
		{"only one of the present consumers stays active", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			first, second := b.consume("q", 0), b.consume("q", 0)
			b.change(ops.Table{ops.SingleActive: true})
			for _, c := range []*history.Consumer{first, choose(invalid, first, second)} {
				m := b.publish("q")
				b.deliver(c, m.ID, m.To, m.To+time.Millisecond)
			}
		}},
		{"a present message survives a crash once its queue is durable", Conservation, func(b *historyBuilder, invalid bool) {
			transient := ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: true}
			b.addRequest(transient)
			b.publish("q")
			b.addRequest(ops.Step{Op: ops.ChangeQueue, Queue: "q", Durable: true}).Outcome = choose(invalid, history.Unknown, history.Done)
			b.addFault(fault.KillAll)
			b.addRequest(transient)
		}},
	})
}
