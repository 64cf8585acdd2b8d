package model

import (
	"testing"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestAnnotations(t *testing.T) {
	// seen returns a client's mark in a valid history, and another in an invalid one.
	seen := func(mark, wrong int, invalid bool) *int {
		if invalid {
			return &wrong
		}
		return &mark
	}

	returnTwice := func(wrong int) func(*historyBuilder, bool) {
		return func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			b.get("q", 0, ops.Requeue).Mark = 1

			second := b.get("q", 0, ops.Requeue)
			second.Redelivered, second.Mark = true, 2

			last := b.get("q", 0, ops.Ack)
			last.Redelivered, last.SeenMark = true, seen(2, wrong, invalid)
		}
	}

	checkPairs(t, []historyPair{
		{"a return keeps its annotation", Obligation, returnTwice(0)},
		{"it replaces the earlier one", Obligation, returnTwice(1)},
		{"an annotation comes from a client", Origin, returnTwice(3)},
		{"a dead letter has that of its rejection", Obligation, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			b.publish("q")
			b.get("q", 0, ops.Reject).Mark = 1
			b.get("dead", 0, ops.Ack, history.Death{Queue: "q", Reason: reasonRejected, Count: 1}).SeenMark = seen(1, 0, invalid)
		}},
	})
}
