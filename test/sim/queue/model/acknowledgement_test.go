package model

import (
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// redeliverAfterCrash acknowledges a message, crashes the client's node a while later, and gets the message again on
// another connection. It returns the time of the crash.
func (b *historyBuilder) redeliverAfterCrash(wait time.Duration) timestamp {
	b.declare("q", nil)
	b.publish("q")
	crashAt := b.get("q", 0, ops.Ack).SettledAt + wait

	b.Faults = append(b.Faults, history.Fault{Fault: fault.Fault{Kind: fault.Kill}, Span: span{From: crashAt, To: crashAt + time.Second}})
	b.channel.Ending, b.channel.End = history.Lost, span{From: crashAt - readDelay, To: crashAt}

	b.channel = newHistoryBuilder().channel
	b.Channels = append(b.Channels, b.channel)
	b.get("q", 0, ops.Ack).Redelivered = true
	return crashAt
}

func TestFaultUndoesOnlyRecentAcknowledgements(t *testing.T) {
	const early, late = 250 * time.Millisecond, 350 * time.Millisecond // the builder's latency is 100 ms

	// excusedBy adds a request that begins before the acknowledgement and ends at the crash.
	excusedBy := func(step ops.Step) func(*historyBuilder, bool) {
		return func(b *historyBuilder, invalid bool) {
			crashAt := b.redeliverAfterCrash(late)
			if !invalid {
				b.addRequest(step).Span = span{From: crashAt - time.Second, To: crashAt}
			}
		}
	}

	checkPairs(t, []historyPair{
		{"by their age", Uniqueness, func(b *historyBuilder, invalid bool) {
			if invalid {
				b.redeliverAfterCrash(late)
			} else {
				b.redeliverAfterCrash(early)
			}
		}},
		{"or those that a move held back", Uniqueness, excusedBy(ops.Step{Op: ops.MoveQueue, Queue: "q"})},
		{"or those on a connection that an operator closed", Uniqueness, excusedBy(ops.Step{Op: ops.CloseAllConnections})},
	})
}
