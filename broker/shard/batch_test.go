package shard

import (
	"testing"

	"warren/fsm/queue"
	"warren/internal/wallclock"
	"warren/mq"
)

func TestDuplicateOfDeferredBatchIsDropped(t *testing.T) {
	l := newLeader(&core{state: queue.New(), latestMs: wallclock.Local().LatestMs}, 1)
	l.relocations.blockedQueues[7] = true
	for _, q := range []mq.QueueID{7, 8} {
		ops := queue.AppendEnqueue(nil, []mq.QueueID{q}, 0, 0, 0, mq.NewContent("", "q", []byte{0, 0}, 0))
		for range 3 {
			for seq := uint64(1); seq <= 2; seq++ {
				if !l.batches.deferBatch("n", queue.Origin{Node: 1, Incarnation: 1, Seq: seq}, ops) {
					t.Fatal("deferBatch = false, want true")
				}
			}
		}
	}
	if n := len(l.deferredBatches["n"]); n != 2 {
		t.Errorf("deferred batches = %d, want 2", n)
	}
	if l.batches.deferBatch("m", queue.Origin{Node: 2, Incarnation: 1, Seq: 1}, queue.AppendSettle(nil, 8, 1, 1)) {
		t.Error("a batch of another node was deferred")
	}
}
