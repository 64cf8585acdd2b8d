package model

import (
	"testing"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestBackupOfPassingMessage(t *testing.T) {
	death := history.Death{Queue: "q", Reason: reasonRejected, Count: 1}
	inSource, inDestination := history.SavedMessage{Queue: "q"}, history.SavedMessage{Queue: "dead", Deaths: []history.Death{death}}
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
				backUpDuringHandover(b, inSource, inDestination)
			} else {
				backUpDuringHandover(b, inDestination)
			}
		}},
		{"in one of the queues", Backup, func(b *historyBuilder, invalid bool) {
			if invalid {
				backUpDuringHandover(b)
			} else {
				backUpDuringHandover(b, inSource)
			}
		}},
	})
}
