package queue

import (
	"cmp"
	"math"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A queue can keep the messages that consumers acknowledge, with the times of the acknowledgements.

// Period is a range of Unix milliseconds, with both ends included.
type Period struct{ FromMs, ToMs int64 }

// Layout lists the stored fields.
func (p *Period) Layout(c *fields.Codec) { c.Int(&p.FromMs, &p.ToMs) }

// Since returns the period that begins at a time, and has no end.
func Since(ms int64) Period { return Period{FromMs: ms, ToMs: math.MaxInt64} }

// AckKeeping says what a queue does with the messages that are acknowledged. The values are stored.
type AckKeeping uint8

// The values of AckKeeping.
const (
	DiscardAcks     AckKeeping = iota
	KeepAcks                   // with coarse times, as the last release does
	KeepAcksExactly            // from meta.LevelExactAcks on
)

// AppendKeepAcks appends a part that sets the AckKeeping of q. DiscardAcks also erases what it has kept.
func AppendKeepAcks(dst []byte, q mq.QueueID, keeping AckKeeping) []byte {
	return appendOp(dst, partKeepAcks, &queueNumber{q, uint64(keeping)})
}

// AppendEraseAcks appends the erasure of the sets of q that end before a time. A replay loses those that it has not sent.
func AppendEraseAcks(dst []byte, q mq.QueueID, beforeMs int64) []byte {
	return appendOp(dst, partEraseAcks, &queueNumber{q, uint64(beforeMs)})
}

// KeepsAcks reports whether the queue keeps the messages that are acknowledged.
func (q *Queue) KeepsAcks() bool { return q.AckKeeping() != DiscardAcks }

// AckKeeping returns what the queue does with the messages that are acknowledged.
func (q *Queue) AckKeeping() AckKeeping {
	if !q.HasKept() {
		return DiscardAcks
	}
	return q.extra.kept.ackKeeping
}

func (k *kept) setAckKeeping(keeping AckKeeping) {
	k.ackKeeping, k.acks.isExact = keeping, keeping == KeepAcksExactly
}

// AckedSets returns the sets that overlap a period, oldest first. The result is valid until the next Apply, and must
// not be changed.
func (q *Queue) AckedSets(p Period) []TimedSet {
	if !q.HasKept() {
		return nil
	}

	sets := q.extra.kept.acks.sets
	from, _ := slices.BinarySearchFunc(sets, p.FromMs, func(set TimedSet, ms int64) int { return cmp.Compare(set.ToMs, ms) })
	to := from
	for to < len(sets) && sets[to].FromMs <= p.ToMs {
		to++
	}
	return sets[from:to]
}

// AckedWithin is like AckedSets, but cuts the sets at the ends of the period, as far as it knows their times.
func (q *Queue) AckedWithin(p Period) (within []TimedSet) {
	for _, set := range q.AckedSets(p) {
		within = set.appendWithin(within, p)
	}
	return within
}

// AckedSeqs returns the messages of AckedWithin.
func (q *Queue) AckedSeqs(p Period) SeqSet {
	var runs []Range
	for _, set := range q.AckedWithin(p) {
		runs = set.Seqs.appendRuns(runs, q.id)
	}
	return newSeqSet(runs)
}

func (s *State) setAckKeeping(id mq.QueueID, keeping AckKeeping, fx *Effects) {
	keeps := keeping != DiscardAcks
	if keeps && !s.IsClosed(id) {
		s.ensureQueue(id) // it may have had no message yet
	}
	q := s.mutableQueue(id)
	switch {
	case q == nil:
	case keeps && !q.isClosed():
		s.ensureKept(q).setAckKeeping(max(keeping, q.AckKeeping())) // its sets may have moments
	case q.HasKept():
		q.extra.kept.setAckKeeping(DiscardAcks)
		s.eraseAcks(id, math.MaxInt64, fx)
	}
}

// finishAcks records the acknowledgements that keepRuns has collected. Usually there are none, and the call is inlined.
func (s *State) finishAcks() {
	if len(s.ackedRuns) > 0 {
		s.recordAckedRuns()
	}
}

func (s *State) recordAckedRuns() {
	runs := s.ackedRuns
	slices.SortFunc(runs, func(a, b Range) int { return cmp.Compare(a.Queue, b.Queue) })
	for len(runs) > 0 {
		id, n := runs[0].Queue, 1
		for n < len(runs) && runs[n].Queue == id {
			n++
		}

		s.mutableQueue(id).extra.kept.acks.record(newSeqSet(runs[:n]), s.entryMs, math.MaxInt)
		runs = runs[n:]
	}
	s.ackedRuns = s.ackedRuns[:0]
}

// eraseAcks applies a partEraseAcks.
func (s *State) eraseAcks(id mq.QueueID, beforeMs int64, fx *Effects) {
	q := s.mutableQueue(id)
	if q == nil || !q.HasKept() {
		return
	}

	runs := q.extra.kept.acks.removeBefore(beforeMs, id)
	fx.Erased = append(fx.Erased, runs...)
	if q.IsRecalling() && !q.isUndoing() {
		s.omitFromReplay(q, runs, fx)
	}
	q.releaseKeptIfEmpty()
}
