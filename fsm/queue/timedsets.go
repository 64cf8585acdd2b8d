package queue

import (
	"hash/crc32"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// Messages that are kept one after another are erased in the same order, so they need their times. Those of one
// millisecond form a set. A time for each message would take far more memory than a backlog does, so neighbouring sets
// are merged as they accumulate. Those closest in time are merged first, which preserves the pauses between bursts.
// If the times must be exact, a merged set also remembers its original sets, as moments in a compact form.
//
// The limits decide the state, so they must not change.
const (
	// There is a set for every messagesPerTimedSet messages, but at least timedSetsMin and at most timedSetsMax.
	messagesPerTimedSet = 16
	timedSetsMin        = 256
	timedSetsMax        = 4096
	// momentBytesMax bounds the moments of a set, of about 13 bytes each. Beyond it, they are merged in the same way.
	momentBytesMax = 512
)

// TimedSet holds the messages that were removed from FromMs to ToMs, by the clocks of the group's leaders.
type TimedSet struct {
	FromMs, ToMs int64
	Seqs         SeqSet

	moments []byte // the sets that were merged into this one, each as by appendTo; may be empty
}

// timedSets are the sets of one kind of removal from one queue.
type timedSets struct {
	sets  []TimedSet // oldest first
	count uint64     // of their messages
	sum   uint64     // of their digests
	// isExact is set if merged sets have moments. The last release cannot read those.
	isExact bool
}

// record adds messages. They join the latest set if that has their time, and fewer than joinedBytesMax of runs.
func (t *timedSets) record(seqs SeqSet, nowMs int64, joinedBytesMax int) {
	set := TimedSet{FromMs: nowMs, ToMs: nowMs, Seqs: seqs}
	if n := len(t.sets); n > 0 && t.sets[n-1].ToMs >= nowMs { // also after a step back of the clock, so the sets stay sorted
		latest := t.sets[n-1]
		set.FromMs, set.ToMs = latest.ToMs, latest.ToMs
		if len(latest.Seqs.encoded) < joinedBytesMax && len(latest.moments) == 0 {
			t.uncount(&latest)
			t.sets = t.sets[:n-1]
			set.FromMs, set.Seqs = latest.FromMs, latest.Seqs.union(seqs)
		}
	}
	t.add(set)

	limit := min(max(t.count/messagesPerTimedSet, timedSetsMin), timedSetsMax)
	if uint64(len(t.sets)) > limit {
		t.merge()
	}
}

// merge merges at least an eighth of the sets into their neighbours, so its cost is spread over many additions.
func (t *timedSets) merge() {
	old := t.sets
	spans := make([]int64, len(old)-1)
	for i := range spans {
		spans[i] = old[i+1].ToMs - old[i].FromMs
	}
	spanMax := slices.Sorted(slices.Values(spans))[len(spans)/4]

	*t = timedSets{sets: old[:0], isExact: t.isExact}
	for i := 0; i < len(old); i++ {
		set := old[i]
		if i < len(spans) && spans[i] <= spanMax {
			i++
			set = TimedSet{FromMs: set.FromMs, ToMs: old[i].ToMs, Seqs: set.Seqs.union(old[i].Seqs), moments: t.joinMoments(&set, &old[i])}
		}
		t.add(set)
	}
	clear(old[len(t.sets):])
}

// joinMoments returns the moments of the union of two neighbouring sets.
func (t *timedSets) joinMoments(a, b *TimedSet) []byte {
	if !t.isExact {
		return nil
	}

	moments := b.appendMoments(a.appendMoments(nil))
	if len(moments) <= momentBytesMax {
		return slices.Clone(moments) // without spare capacity
	}

	coarse := timedSets{sets: readMoments(moments)}
	for len(moments) > momentBytesMax && len(coarse.sets) > 1 {
		coarse.merge()
		moments = nil
		for i := range coarse.sets {
			moments = coarse.sets[i].appendTo(moments)
		}
	}
	if len(coarse.sets) == 1 {
		return nil
	}
	return slices.Clone(moments)
}

func (set *TimedSet) appendMoments(dst []byte) []byte {
	if len(set.moments) == 0 {
		return set.appendTo(dst)
	}
	return append(dst, set.moments...)
}

func readMoments(b []byte) (moments []TimedSet) {
	for p := fields.Read(b); p.More(); {
		moments = append(moments, readTimedSet(&p, seqMax))
	}
	return moments
}

// appendWithin appends the set, or those of its moments that overlap a period.
func (set *TimedSet) appendWithin(dst []TimedSet, p Period) []TimedSet {
	isWithin := p.FromMs <= set.FromMs && set.ToMs <= p.ToMs
	if isWithin || len(set.moments) == 0 {
		return append(dst, *set)
	}

	isOutside := func(moment TimedSet) bool { return moment.ToMs < p.FromMs || p.ToMs < moment.FromMs }
	return append(dst, slices.DeleteFunc(readMoments(set.moments), isOutside)...)
}

func (t *timedSets) add(set TimedSet) {
	t.sets = append(t.sets, set)
	t.count += set.Seqs.count
	t.sum += set.digest()
}

func (t *timedSets) uncount(set *TimedSet) {
	t.count -= set.Seqs.count
	t.sum -= set.digest()
}

// removeBefore removes the sets that end before a time, and returns their messages as those of queue id.
func (t *timedSets) removeBefore(beforeMs int64, id mq.QueueID) (runs []Range) {
	n := 0
	for ; n < len(t.sets) && t.sets[n].ToMs < beforeMs; n++ {
		t.uncount(&t.sets[n])
		runs = t.sets[n].Seqs.appendRuns(runs, id)
	}

	t.sets = slices.Delete(t.sets, 0, n)
	return mergeRuns(runs)
}

// appendRuns appends the messages, in no particular order, as those of queue id.
func (t *timedSets) appendRuns(dst []Range, id mq.QueueID) []Range {
	for i := range t.sets {
		dst = t.sets[i].Seqs.appendRuns(dst, id)
	}
	return dst
}

// isConsistent checks the incremental sum; see State.Audit.
func (t *timedSets) isConsistent() bool {
	sum := uint64(0)
	for i := range t.sets {
		sum += t.sets[i].digest()
	}
	return sum == t.sum
}

func (set *TimedSet) digest() uint64 {
	h := mix(mix(mix(seedNote, uint64(set.FromMs)), uint64(set.ToMs)), set.Seqs.digest())
	return h + uint64(crc32.Checksum(set.moments, castagnoli)) // 0 without moments
}

// appendTo appends: varint from | uvarint to-from | seqs
func (set *TimedSet) appendTo(dst []byte) []byte {
	return set.Seqs.appendTo(fields.AppendUint(fields.AppendInt(dst, set.FromMs), uint64(set.ToMs-set.FromMs)))
}

func readTimedSet(p *fields.Reader, lastSeq mq.Seq) TimedSet {
	fromMs := p.Int()
	return TimedSet{FromMs: fromMs, ToMs: fromMs + int64(p.Uint()), Seqs: readSeqSet(p, lastSeq)}
}

// appendTo appends: uvarint n | n x (TimedSet | its moments, if isExact)
func (t *timedSets) appendTo(dst []byte) []byte {
	dst = fields.AppendUint(dst, uint64(len(t.sets)))
	for i := range t.sets {
		dst = t.sets[i].appendTo(dst)
		if t.isExact {
			dst = fields.AppendBytes(dst, t.sets[i].moments)
		}
	}
	return dst
}

// read reads the output of appendTo. isExact must be set as it was.
func (t *timedSets) read(p *fields.Reader, lastSeq mq.Seq) {
	for range p.Count() {
		set := readTimedSet(p, lastSeq)
		if t.isExact {
			set.moments = slices.Clone(p.Bytes())
		}
		t.add(set)
	}
}
