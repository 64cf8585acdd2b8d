package model

import (
	"testing"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestBackupOfPassingMessage(t *testing.T) {
	death := history.Death{Queue: "q", Reason: reasonRejected, Count: 1}
	inSource, inDestination := history.SavedMessage{Queue: "q"}, history.SavedMessage{Queue: "dead", Deaths: []history.Death{death}}
	waiting := history.SavedMessage{Queue: "q", Deaths: []history.Death{{Queue: "q", Reason: reasonRejected}}}
	backUpDuringHandover := func(b *historyBuilder, saved ...history.SavedMessage) {
		b.declareWithDeadLetters()
		b.publish("q")
		b.get("q", 0, ops.Reject)
		b.addRequest(ops.Step{Op: ops.Backup}).SavedMessages = saved
		b.get("dead", 0, ops.Ack, death)
	}
	checkPairs(t, []historyPair{
		{"not in both queues", Backup, func(b *historyBuilder, invalid bool) {
			if invalid {
				backUpDuringHandover(b, waiting, inDestination)
			} else {
				backUpDuringHandover(b, inDestination)
			}
		}},
		{"in one of the queues", Backup, func(b *historyBuilder, invalid bool) {
			if invalid {
				backUpDuringHandover(b)
			} else {
				backUpDuringHandover(b, waiting)
			}
		}},
		{"not as work", Backup, func(b *historyBuilder, invalid bool) {
			backUpDuringHandover(b, choose(invalid, waiting, inSource))
		}},
		{"restored as a dead letter", Backup, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			b.publish("q")
			b.get("q", 0, ops.Reject)
			backup := b.addRequest(ops.Step{Op: ops.Backup})
			backup.SavedMessages = []history.SavedMessage{waiting}
			b.get("dead", 0, ops.Ack, death)
			b.addRequest(ops.Step{Op: ops.Restore}).Source = backup
			if invalid {
				b.get("q", 0, ops.Ack)
			} else {
				b.get("dead", 0, ops.Ack, death)
			}
		}},
	})
}
