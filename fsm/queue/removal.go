package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// A group counts the messages that leave its queues, by reason. Counting starts with the first part of the log that
// needs it. The older parts (legacyentry.go) record no reasons, and replay without counting.
//
// Acknowledgements are on the hot path, and are not counted individually. Their number is derived: all
// assigned seqs, minus the live messages and the removals for other reasons.

// removedBeforeCounting is the index of the counter for messages that left a queue before the group began to
// count. It reuses the index of mq.Acknowledged, because that count is derived and not stored.
const removedBeforeCounting = mq.Acknowledged

// Removed reports how many messages left one queue for one reason.
type Removed struct {
	Queue mq.QueueID
	Why   mq.Removal
	Count uint64
}

// AppendRemove appends the leader's removal of first..last. Messages that are not live are
// ignored, so it may be applied twice.
func AppendRemove(dst []byte, q mq.QueueID, first, last mq.Seq, reason mq.Removal) []byte {
	var scratch [2 + 3*binary.MaxVarintLen64]byte
	_, span, _, _ := nextPart(appendRange(scratch[:0], partRemove, q, first, last))
	return append(append(dst, partRemove, byte(1+len(span)), byte(reason)), span...)
}

func parseRemove(b []byte) (r Range, reason mq.Removal, err error) {
	// mq.Duplicate is not a valid reason here, because a duplicate is dropped before it is assigned a seq.
	if len(b) == 0 || !mq.Removal(b[0]).Valid() || mq.Removal(b[0]) == mq.Duplicate {
		return r, 0, errors.New("removal is malformed")
	}
	r.Queue, r.First, r.Last, err = parseRange(b[1:])
	return r, mq.Removal(b[0]), err
}

func (s *State) startCounting() {
	if s.countsRemovals {
		return
	}
	s.countsRemovals = true
	for _, q := range s.sortedQueues {
		s.markDirty(q)
		q.startCounting()
	}
}

func (q *Queue) startCounting() {
	if removedCount := uint64(q.lastSeq) - q.count; removedCount > 0 {
		q.ensureCounters()[removedBeforeCounting] = removedCount
	}
}

func (q *Queue) ensureCounters() *mq.Removals {
	r := q.ensureExtra()
	if r.removalCounts == nil {
		r.removalCounts = new(mq.Removals)
	}
	return r.removalCounts
}

// storedCounters returns a copy of the stored counters.
func (q *Queue) storedCounters() mq.Removals {
	if q.extra == nil || q.extra.removalCounts == nil {
		return mq.Removals{}
	}
	return *q.extra.removalCounts
}

// remove removes first..last and counts the reason. It is the only way that a message leaves a resident
// queue.
func (s *State) remove(q *Queue, first, last mq.Seq, reason mq.Removal, fx *Effects) {
	if q.id.IsRecallQueue() { // its messages were counted when they left their queue
		s.finishRecalled(q, first, last, fx)
		return
	}

	countBefore := q.count
	if isUnconsumed(reason) || s.keepsRemoved(q, reason) {
		s.settleAndList(q, first, last, reason, fx)
	} else {
		q.settle(first, last, &s.bitmaps, fx)
	}

	if q.id.IsTransactionQueue() { // its messages are counted in their destinations
		q.trimTransactions(first, last, fx)
		return
	}
	if q.isCompacted() { // its messages are not those of clients
		return
	}
	if len(s.moves) > 0 {
		s.forgetMoves(q.id, first, last)
	}
	s.countRemoved(q, reason, countBefore-q.count, fx)
}

// Unconsumed is a run of messages that were dropped or dead-lettered.
type Unconsumed struct {
	Range
	Why mq.Removal
}

// isUnconsumed reports whether a removal belongs in Effects.Unconsumed.
func isUnconsumed(reason mq.Removal) bool {
	switch reason {
	case mq.Acknowledged, mq.AutoAcked, mq.Moved, mq.QueueDeleted:
		return false
	}
	return true
}

// settleAndList removes the live messages of first..last, and also lists them as kept or unconsumed.
func (s *State) settleAndList(q *Queue, first, last mq.Seq, reason mq.Removal, fx *Effects) {
	earlier := fx.Settled
	fx.Settled = earlier[len(earlier):] // so that no run is merged with one of another reason
	q.settle(first, last, &s.bitmaps, fx)
	runs := fx.Settled
	fx.Settled = earlier

	if s.keepsRemoved(q, reason) {
		s.keepRuns(q, runs, fx)
	}
	for _, r := range runs {
		fx.addSettled(r.Queue, r.First, r.Last)
		if q.phase == phaseResident && isUnconsumed(reason) {
			fx.Unconsumed = append(fx.Unconsumed, Unconsumed{r, reason})
		}
	}
}

func (s *State) countRemoved(q *Queue, reason mq.Removal, n uint64, fx *Effects) {
	if n == 0 || !s.countsRemovals || q.phase != phaseResident {
		return
	}
	if reason != mq.Acknowledged {
		q.ensureCounters()[reason] += n
	}
	if k := len(fx.Removed) - 1; k >= 0 && fx.Removed[k].Queue == q.id && fx.Removed[k].Why == reason {
		fx.Removed[k].Count += n
		return
	}
	fx.Removed = append(fx.Removed, Removed{q.id, reason, n})
}

// Removals returns how many messages have left a queue for each reason since the group began to count.
func (s *State) Removals(id mq.QueueID) (n mq.Removals) {
	q := s.Queue(id)
	if q == nil || !s.countsRemovals || q.phase != phaseResident {
		return n
	}
	n = q.storedCounters()
	n[mq.Acknowledged] = uint64(q.lastSeq) - q.count - (n.Total() - n[mq.Duplicate])
	return n
}

// appendRemovalCounts appends the counters: uvarint n | n x uvarint count. Trailing zeros are left out.
func (q *Queue) appendRemovalCounts(dst []byte) []byte {
	counts := q.storedCounters()
	n := len(counts)
	for n > 0 && counts[n-1] == 0 {
		n--
	}
	dst = binary.AppendUvarint(dst, uint64(n))
	for _, count := range counts[:n] {
		dst = binary.AppendUvarint(dst, count)
	}
	return dst
}

// restoreRemovalCounts reads the output of appendRemovalCounts. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreRemovalCounts(b []byte) []byte {
	n, b := uvarint(b)
	if n > uint64(len(mq.Removals{})) {
		return nil
	}
	for reason := range n {
		q.ensureCounters()[reason], b = uvarint(b)
	}
	return b
}
