package queue

import (
	"cmp"
	"math"
	"slices"

	"warren/internal/fields"
	"warren/internal/sortby"
	"warren/mq"
)

// A queue can keep the messages that consumers acknowledge. The acknowledgements of one millisecond form a set. A time
// for each message would take far more memory than a backlog does, so neighbouring sets are merged as they accumulate.
// Those closest in time are merged first, which preserves the pauses between bursts.
//
// The limits decide the state, so they must not change.
const (
	// A queue has a set for every messagesPerAckedSet messages, but at least ackedSetsMin and at most ackedSetsMax.
	messagesPerAckedSet = 16
	ackedSetsMin        = 256
	ackedSetsMax        = 4096
)

// AckedSet holds the messages that were acknowledged from FromMs to ToMs, by the clocks of the group's leaders.
type AckedSet struct {
	FromMs, ToMs int64
	Seqs         SeqSet
}

// Period is a range of Unix milliseconds, with both ends included.
type Period struct{ FromMs, ToMs int64 }

// Since returns the period that begins at a time, and has no end.
func Since(ms int64) Period { return Period{FromMs: ms, ToMs: math.MaxInt64} }

// AppendKeepAcks appends a part after which q keeps the messages that are acknowledged or, if keeps is false, has none.
func AppendKeepAcks(dst []byte, q mq.QueueID, keeps bool) []byte {
	if keeps {
		return appendQueueNumber(dst, partKeepAcks, q, 1)
	}
	return appendQueueNumber(dst, partKeepAcks, q, 0)
}

// AppendEraseAcks appends the erasure of the sets of q that end before a time. A replay loses those that it has not sent.
func AppendEraseAcks(dst []byte, q mq.QueueID, beforeMs int64) []byte {
	return appendQueueNumber(dst, partEraseAcks, q, uint64(beforeMs))
}

// KeepsAcks reports whether the queue keeps the messages that are acknowledged.
func (q *Queue) KeepsAcks() bool { return q.HasKept() && q.extra.kept.keepsAcks }

// AckedSets returns the sets that overlap a period, oldest first. The result is valid until the next Apply, and must
// not be changed.
func (q *Queue) AckedSets(p Period) []AckedSet {
	if !q.HasKept() {
		return nil
	}

	sets := q.extra.kept.acks
	from, _ := slices.BinarySearchFunc(sets, p.FromMs, func(set AckedSet, ms int64) int { return cmp.Compare(set.ToMs, ms) })
	to := from
	for to < len(sets) && sets[to].FromMs <= p.ToMs {
		to++
	}
	return sets[from:to]
}

// AckedSeqs returns the messages of AckedSets.
func (q *Queue) AckedSeqs(p Period) SeqSet {
	var runs []Range
	for _, set := range q.AckedSets(p) {
		runs = set.Seqs.appendRuns(runs, q.id)
	}
	return newSeqSet(runs)
}

func (s *State) setKeepsAcks(id mq.QueueID, keeps bool, fx *Effects) {
	if keeps && !s.IsClosed(id) {
		s.ensureQueue(id) // it may have had no message yet
	}
	q := s.mutableQueue(id)
	switch {
	case q == nil:
	case keeps && !q.isClosed():
		s.ensureKept(q).keepsAcks = true
	case q.HasKept():
		q.extra.kept.keepsAcks = false
		s.eraseOldestAcks(q, len(q.extra.kept.acks), fx)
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
	sortby.Func(runs, func(a, b Range) int { return cmp.Compare(a.Queue, b.Queue) })
	for len(runs) > 0 {
		id, n := runs[0].Queue, 1
		for n < len(runs) && runs[n].Queue == id {
			n++
		}

		s.mutableQueue(id).extra.kept.recordAcks(newSeqSet(runs[:n]), s.entryMs)
		runs = runs[n:]
	}
	s.ackedRuns = s.ackedRuns[:0]
}

func (k *kept) recordAcks(seqs SeqSet, nowMs int64) {
	set := AckedSet{FromMs: nowMs, ToMs: nowMs, Seqs: seqs}
	if n := len(k.acks); n > 0 && k.acks[n-1].ToMs >= nowMs { // also after a step back of the clock, so the sets stay sorted
		latest := k.acks[n-1]
		k.uncountAcks(&latest)
		k.acks = k.acks[:n-1]
		set = AckedSet{latest.FromMs, latest.ToMs, latest.Seqs.union(seqs)}
	}
	k.addAcks(set)

	limit := min(max(k.ackCount/messagesPerAckedSet, ackedSetsMin), ackedSetsMax)
	if uint64(len(k.acks)) > limit {
		k.mergeAcks()
	}
}

// mergeAcks merges at least an eighth of the sets into their neighbours, so its cost is spread over many additions.
func (k *kept) mergeAcks() {
	old := k.acks
	spans := make([]int64, len(old)-1)
	for i := range spans {
		spans[i] = old[i+1].ToMs - old[i].FromMs
	}
	spanMax := slices.Sorted(slices.Values(spans))[len(spans)/4]

	k.acks, k.ackCount, k.ackSum = old[:0], 0, 0
	for i := 0; i < len(old); i++ {
		set := old[i]
		if i < len(spans) && spans[i] <= spanMax {
			i++
			set.ToMs, set.Seqs = old[i].ToMs, set.Seqs.union(old[i].Seqs)
		}
		k.addAcks(set)
	}
	clear(old[len(k.acks):])
}

func (k *kept) addAcks(set AckedSet) {
	k.acks = append(k.acks, set)
	k.ackCount += set.Seqs.count
	k.ackSum += set.digest()
}

func (k *kept) uncountAcks(set *AckedSet) {
	k.ackCount -= set.Seqs.count
	k.ackSum -= set.digest()
}

// eraseAcks applies a partEraseAcks.
func (s *State) eraseAcks(id mq.QueueID, beforeMs int64, fx *Effects) {
	q := s.mutableQueue(id)
	if q == nil || !q.HasKept() {
		return
	}

	sets, n := q.extra.kept.acks, 0
	for n < len(sets) && sets[n].ToMs < beforeMs {
		n++
	}
	s.eraseOldestAcks(q, n, fx)
}

func (s *State) eraseOldestAcks(q *Queue, n int, fx *Effects) {
	k := q.extra.kept
	var runs []Range
	for i := range k.acks[:n] {
		k.uncountAcks(&k.acks[i])
		runs = k.acks[i].Seqs.appendRuns(runs, q.id)
	}
	k.acks = slices.Delete(k.acks, 0, n)

	runs = mergeRuns(runs)
	fx.Erased = append(fx.Erased, runs...)
	if q.IsRecalling() && !q.isUndoing() {
		s.omitFromReplay(q, runs, fx)
	}
	q.releaseKeptIfEmpty()
}

func (set *AckedSet) digest() uint64 {
	return mix(mix(mix(seedNote, uint64(set.FromMs)), uint64(set.ToMs)), set.Seqs.digest())
}

// appendTo appends: varint from | uvarint to-from | seqs
func (set *AckedSet) appendTo(dst []byte) []byte {
	dst = fields.AppendUint(fields.AppendInt(dst, set.FromMs), uint64(set.ToMs-set.FromMs))
	return set.Seqs.appendTo(dst)
}

func readAckedSet(p *fields.Reader, lastSeq mq.Seq) AckedSet {
	fromMs := p.Int()
	return AckedSet{FromMs: fromMs, ToMs: fromMs + int64(p.Uint()), Seqs: readSeqSet(p, lastSeq)}
}
