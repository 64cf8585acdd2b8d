package model

import (
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestLinks(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a message waits only while the consumers have no credit", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			c := b.consume("q", 0)
			b.publish("q")
			c.Credited = []span{{From: c.Start.To, To: choose(invalid, b.now, never)}}
			b.nextSpan()
			b.get("q", 0, ops.Ack)
		}},
		{"a drain gives up credit only if no message is ready", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			b.addRequest(ops.Step{Op: ops.Drain, Queue: "q"}).UnusedCredit = invalid
			b.get("q", 0, ops.Ack)
		}},
		{"a link ends with its queue, but not with a leader", Progress, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			attached := b.nextSpan().From
			b.addFault(fault.Kill)
			if !invalid {
				b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			}
			b.Detaches = []history.Detach{{Connection: b.channel.Connection, Span: span{From: attached, To: b.now + time.Second}, Queue: "q", Condition: "amqp:resource-deleted"}}
		}},
		{"the broker responds to an outcome in mode second", Progress, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			c := b.consume("q", 0)
			c.Start.Second = true
			b.deliver(c, 0, b.now+time.Second, b.now+2*time.Second).SettledByBroker = !invalid
		}},
	})
}
