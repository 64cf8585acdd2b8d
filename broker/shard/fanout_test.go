package shard

import (
	"testing"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/vfs"
)

// applyAndMeasurePeaks applies entries to a shard with little memory. It returns the peak memory used by
// bodies, and the peak number of messages in the pending effects.
func applyAndMeasurePeaks(r *followerShard, entries []peer.LogEntry) (bodies int64, effects int) {
	flush := r.effects.Flush
	r.effects.Flush = func() {
		bodies, effects = max(bodies, r.pager.Stats().HotBytes), max(effects, len(r.effects.Enqueued))
		flush()
	}
	r.Apply(entries)
	return max(bodies, r.pager.Stats().HotBytes), max(effects, cap(r.effects.Enqueued))
}

// fanoutEntry returns the entry for batch seq, with messages that alternate between two overlapping sets of
// queues.
func fanoutEntry(seq uint64, messages, queues int) peer.LogEntry {
	var ids []mq.QueueID
	for id := range queues {
		ids = append(ids, mq.QueueID(id+1))
	}
	var ops []byte
	for i := range messages {
		ops = queue.AppendEnqueue(ops, ids[i%2:], 0, 0, 0, encodeMessage("body"))
	}
	data := queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 1, Incarnation: 1, Seq: seq}, ops)
	return peer.LogEntry{Index: seq, Term: 1, Data: data}
}

func TestApplyWaitsForThePagerWithinABatch(t *testing.T) {
	const messages, queues = 2000, 100
	for name, count := range map[string]int{"one entry": 1, "many entries": 100} {
		t.Run(name, func(t *testing.T) {
			r := newFollowerShard(t, vfs.NewMem(), "/group")
			var entries []peer.LogEntry
			for i := range count {
				entries = append(entries, fanoutEntry(uint64(i+1), messages/count, queues))
			}
			if bodies, effects := applyAndMeasurePeaks(r, entries); bodies > tinyMemory+1<<20 || effects > 10_000 {
				t.Errorf("peak body memory = %d bytes, peak pending effects = %d; want both within their limits", bodies, effects)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if got, weight := r.state.Queue(queues).Count(), r.bodies.TotalWeight(); got != messages || weight != 4*(messages*queues-messages/2) {
				t.Errorf("the last queue has %d messages, and the bodies total %d bytes", got, weight)
			}
		})
	}
}
