package model

import (
	"testing"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// restoreAfter backs up one message in q, calls change, and restores the backup.
func (b *historyBuilder) restoreAfter(change func()) {
	b.declareWithDeadLetters()
	b.publish("q")
	backup := b.addRequest(ops.Step{Op: ops.Backup})
	backup.SavedMessages = []history.SavedMessage{{Queue: "q"}}
	change()
	b.addRequest(ops.Step{Op: ops.Restore}).Source = backup
}

func TestRestoreProvidesEachMessageOnce(t *testing.T) {
	checkPairs(t, []historyPair{
		{"after a purge", Backup, func(b *historyBuilder, invalid bool) {
			b.restoreAfter(func() { b.addRequest(ops.Step{Op: ops.Purge, Queue: "q"}) })
			if !invalid {
				b.get("q", 0, ops.Ack)
			}
		}},
		{"after a rejection", Backup, func(b *historyBuilder, invalid bool) {
			b.restoreAfter(func() { b.get("q", 0, ops.Reject) })
			b.get("dead", 0, ops.Ack, history.Death{Queue: "q", Reason: reasonRejected, Count: 1})
			if !invalid {
				b.get("q", 0, ops.Ack)
			}
		}},
		{"unless a client holds it", Backup, func(b *historyBuilder, invalid bool) {
			b.restoreAfter(func() { b.get("q", 0, ops.Ack) })
			if !invalid {
				b.Deliveries[0].SettledAt = b.nextSpan().From
			}
		}},
		{"unless a running retry takes the original later", Backup, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			b.publish("q")
			b.get("q", 0, ops.Reject)
			backup := b.addRequest(ops.Step{Op: ops.Backup})
			backup.SavedMessages = []history.SavedMessage{{Queue: "dead", Deaths: []history.Death{rejectedDeath("q")}}}

			retry := b.addRequest(ops.Step{Op: ops.MoveMessages, Queue: "dead", ToOrigin: true, Group: true})
			retry.RetriedGroup, retry.CountedAt = rejectedDeath("q"), retry.From
			restore := b.addRequest(ops.Step{Op: ops.Restore})
			restore.Source = backup
			if !invalid {
				retry.To = restore.To + time.Second
			}
			b.get("q", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"not beside the original", Backup, func(b *historyBuilder, invalid bool) {
			b.restoreAfter(func() {})
			b.get("q", 0, ops.Ack)
			if invalid {
				b.get("q", 0, ops.Ack)
			}
		}},
	})
}
