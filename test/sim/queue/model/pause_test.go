package model

import (
	"testing"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestDeliveryControls(t *testing.T) {
	pause, resume := ops.Step{Op: ops.PauseQueue, Queue: "q"}, ops.Step{Op: ops.ResumeQueue, Queue: "q"}
	checkPairs(t, []historyPair{
		{"a paused queue delivers only if a resume may have succeeded", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.addRequest(pause)
			b.addRequest(resume).Outcome = choose(invalid, history.Unknown, history.Refused)
			b.get("q", b.publish("q").ID, ops.Ack)
		}},
		{"a get misses a message only before the resume", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			b.addRequest(pause)
			b.getEmpty("q")
			b.addRequest(resume)
			if invalid {
				b.getEmpty("q")
			}
			b.get("q", 0, ops.Ack)
		}},
		{"an idle queue saves no burst", Obligation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{rateArgument: 10})
			for range 4 {
				b.publish("q")
			}
			c := b.consume("q", 0)
			for i := range 4 {
				at := b.now + time.Duration(i+1)*choose(invalid, 50*time.Millisecond, 40*time.Millisecond)
				b.deliver(c, i, at, at+1)
			}
		}},
	})
}
