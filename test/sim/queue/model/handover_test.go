package model

import (
	"testing"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestHandovers(t *testing.T) {
	rejected := history.Death{Queue: "q", Reason: reasonRejected, Count: 1}
	first := map[bool]int{false: 0, true: 1}
	checkPairs(t, []historyPair{
		{"dead letters keep their order through an outage", Order, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			for range 2 {
				b.get("q", b.publish("q").ID, ops.Reject)
				b.addFault(fault.Isolate)
			}
			b.get("dead", first[invalid], ops.Ack, rejected)
			b.get("dead", 1-first[invalid], ops.Ack, rejected)
		}},
		{"delayed messages keep their order through a failover", Order, func(b *historyBuilder, invalid bool) {
			b.publishDelayed("q", 100)
			b.publishDelayed("q", 100)
			b.addFault(fault.Kill)
			b.get("q", first[invalid], ops.Ack)
			b.get("q", 1-first[invalid], ops.Ack)
		}},
		{"only an at-least-once dead letter enters a successor", Origin, func(b *historyBuilder, invalid bool) {
			strategy := map[bool]string{false: "at-least-once", true: "at-most-once"}[invalid]
			b.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-dead-letter-strategy": strategy})
			b.declare("dead", ops.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
			b.get("q", b.publish("q").ID, ops.Reject)
			b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "dead"})
			b.declare("dead", nil)
			b.get("dead", 0, ops.Ack, rejected)
		}},
		{"a dead letter is late only during a fault", Progress, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			b.get("q", b.publish("q").ID, ops.Reject)
			from := b.now
			b.getEmpty("dead")
			if !invalid {
				b.addFault(fault.LagGroup)
				b.Faults[0].From = from
			}
			b.get("dead", 0, ops.Ack, rejected)
		}},
		{"a dead letter above the byte limit arrives", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			b.declare("dead", ops.Table{"x-max-length-bytes": 10, "x-overflow": "reject-publish"})
			b.publish("q").Bytes = 20
			b.get("q", 0, ops.Reject)
			if !invalid {
				b.get("dead", 0, ops.Ack, rejected)
			}
		}},
	})
}
