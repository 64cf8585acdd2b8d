package dispatch

import "warren/mq"

// SetEpoch sets the epoch of a consumer that holds messages. It does nothing if k is unknown.
func (q *Queue) SetEpoch(k Key, epoch uint64) {
	if i, ok := q.byKey[k]; ok {
		q.holders[i].Epoch = epoch
	}
}

// MergeRanks must be called when the first epoch gives all messages the same rank. What was handed out of any rank
// then counts for all.
func (q *Queue) MergeRanks() {
	q.InheritHighWater(q.inherited.Highest())
	for rank := range q.reserve.handedOutByRank {
		q.reserve.handedOutByRank[rank] = q.reserve.handedOut
	}
}

// KeysBefore returns the consumers that are attached or hold messages, and have an epoch below the given one.
func (q *Queue) KeysBefore(epoch uint64) []Key {
	var keys []Key
	for i := range q.holders {
		if h := &q.holders[i]; h.Epoch != 0 && h.Epoch < epoch && (h.attached || h.nHeld > 0) {
			keys = append(keys, h.Key)
		}
	}
	return keys
}

// FirstUndelivered returns the lowest ready seq that no leader has handed out.
func (q *Queue) FirstUndelivered(live Live) (seq mq.Seq, ok bool) {
	seq, ok = live.Next(max(q.undeliveredCursor, q.inherited.Highest()+1))
	for ok && q.slots.get(seq) != slotNone { // a seq is outstanding until it is removed, so the cursor can pass it
		q.undeliveredCursor = seq + 1
		seq, ok = live.Next(seq + 1)
	}
	return seq, ok
}
