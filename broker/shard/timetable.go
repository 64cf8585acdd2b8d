package shard

import (
	"cmp"
	"container/heap"
	"slices"

	"warren/mq"
)

// timetableSlack is how many stale items a timetable may have before they can cause a compaction.
const timetableSlack = 64

// timetable orders messages by a time, at 16 bytes each: scheduled ones, delayed retries, or those that expire out of turn.
// It is a heap. An item stays when its message leaves, so the owner skips stale ones.
type timetable []timedMessage

type timedMessage struct {
	atMs int64
	seq  mq.Seq
}

func (m timedMessage) compare(other timedMessage) int {
	return cmp.Or(cmp.Compare(m.atMs, other.atMs), cmp.Compare(m.seq, other.seq))
}

func (t timetable) Len() int           { return len(t) }
func (t timetable) Swap(i, j int)      { t[i], t[j] = t[j], t[i] }
func (t timetable) Less(i, j int) bool { return t[i].compare(t[j]) < 0 }
func (t *timetable) Push(any)          {} // add has appended the item, so that it needs no allocation
func (t *timetable) Pop() any          { *t = (*t)[:len(*t)-1]; return nil }

func (t *timetable) add(seq mq.Seq, atMs int64) {
	*t = append(*t, timedMessage{atMs, seq})
	heap.Push(t, nil)
}

func (t *timetable) removeFirst() {
	if heap.Pop(t); len(*t) == 0 {
		*t = nil
	}
}

// firstMs returns the earliest time, or 0 if there is none.
func (t timetable) firstMs() int64 {
	if len(t) == 0 {
		return 0
	}
	return t[0].atMs
}

// compact removes the stale items, once they outnumber the others. There are at most nCurrent of those.
func (t *timetable) compact(nCurrent int, isStale func(timedMessage) bool) {
	if len(*t) > 2*nCurrent+timetableSlack {
		*t = slices.Clone(slices.DeleteFunc(*t, isStale))
		heap.Init(t)
	}
}

// earliest returns the first n items that are not stale, in order. It does not visit the later ones.
func (t timetable) earliest(n int, isStale func(timedMessage) bool) (all []timedMessage) {
	var candidates timetable // their parents have been visited; seq is an index into t
	visit := func(at int) {
		if at < len(t) {
			candidates.add(mq.Seq(at), t[at].atMs)
		}
	}

	for visit(0); len(candidates) > 0 && len(all) < n; {
		at := int(candidates[0].seq)
		candidates.removeFirst()
		if !isStale(t[at]) {
			all = append(all, t[at])
		}
		visit(2*at + 1)
		visit(2*at + 2)
	}

	slices.SortFunc(all, timedMessage.compare)
	return slices.Compact(all)
}
