// Package enqueuetime records when the messages of a group entered their queues.
//
// Messages have no stored time, but each log entry carries the clock of the leader that proposed it. Every
// replica builds a Table from the entries that it applies, so the times survive a failover. The times are
// not saved in snapshots, and do not move with a queue to another group. For restored or moved messages, only
// an upper bound on the time is known.
package enqueuetime

import (
	"cmp"
	"math"
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

const (
	// resolutionMs is the longest time that a new span covers.
	resolutionMs = 1000
	// spansMax bounds the memory of one queue. Beyond it, neighbouring spans are merged.
	spansMax = 128
	// toleranceDivisor sets the tolerance: a time counts as exact if its error is at most 2% of the message's
	// age.
	toleranceDivisor = 50
	// sweepMs is how often the records of empty queues are freed.
	sweepMs = 60_000
)

// Table holds the enqueue times of one replica's messages. The zero value is the Table of an empty
// state. It is not safe for concurrent use.
type Table struct {
	queues       map[mq.QueueID]*history
	restoredMs   int64 // the messages of the snapshot were enqueued at or before this time
	justRestored bool  // no entry has been applied since the snapshot
	latestMs     int64 // time of the last applied entry
	sweptMs      int64
}

type history struct {
	spans    []span // ordered by seq
	placedMs int64  // when messages last arrived from another group, or 0
}

// span is a run of messages whose times are interpolated between its two ends.
type span struct {
	first, last  mq.Seq
	fromMs, toMs int64
	errorMs      int64 // maximum error of an interpolated time
}

// Restored returns the Table of a state that was read from a snapshot at nowMs.
func Restored(nowMs int64) Table { return Table{restoredMs: nowMs, justRestored: true} }

// Apply records the effects of an entry that was proposed at ms. state includes these effects.
func (t *Table) Apply(ms int64, fx *queue.Effects, state *queue.State) {
	t.latestMs = ms
	if t.justRestored {
		t.restoredMs, t.justRestored = min(t.restoredMs, ms), false
	}
	for all := fx.Enqueued; len(all) > 0; {
		id, n := all[0].Queue, 1
		for n < len(all) && all[n].Queue == id {
			n++
		}
		t.ensureHistory(id).add(span{first: all[0].Seq, last: all[n-1].Seq, fromMs: ms, toMs: ms}, state, id)
		all = all[n:]
	}
	for i := range fx.Placed {
		*t.ensureHistory(fx.Placed[i].Queue) = history{placedMs: ms}
	}
	for _, id := range fx.Mirror.Emptied {
		delete(t.queues, id)
	}
	for i := range fx.Mirror.Appended { // a standby knows only when a message reached it
		m := &fx.Mirror.Appended[i]
		t.ensureHistory(m.Queue).add(span{first: m.Seq, last: m.Seq, fromMs: ms, toMs: ms}, state, m.Queue)
	}
	for _, id := range fx.Deleted {
		delete(t.queues, id)
	}
	if distance(ms, t.sweptMs) >= sweepMs {
		t.sweptMs = ms
		t.sweep(state)
	}
}

func (t *Table) ensureHistory(id mq.QueueID) *history {
	h := t.queues[id]
	if h == nil {
		if t.queues == nil {
			t.queues = map[mq.QueueID]*history{}
		}
		h = &history{}
		t.queues[id] = h
	}
	return h
}

func (t *Table) sweep(state *queue.State) {
	for id := range t.queues {
		if q := state.Queue(id); q == nil || q.Count() == 0 {
			delete(t.queues, id)
		}
	}
}

// At returns when a live message entered its queue, in Unix milliseconds. If exact, the time is right to
// within a second or 2% of the message's age. Otherwise the message entered at or before that time.
func (t *Table) At(id mq.QueueID, seq mq.Seq) (ms int64, exact bool) {
	h := t.queues[id]
	if h == nil {
		return t.restoredMs, false
	}
	i, _ := slices.BinarySearchFunc(h.spans, seq, func(s span, seq mq.Seq) int { return cmp.Compare(s.last, seq) })
	if i == len(h.spans) || seq < h.spans[i].first {
		return cmp.Or(h.placedMs, t.restoredMs), false
	}
	s := &h.spans[i]
	ms = s.interpolate(seq)
	if seq == s.first || s.errorMs <= max(resolutionMs, (t.latestMs-s.toMs)/toleranceDivisor) {
		return ms, true
	}
	return ms + s.errorMs, false
}

// add appends the messages of one entry. Most entries only extend the last span.
func (h *history) add(s span, state *queue.State, id mq.QueueID) {
	if n := len(h.spans); n > 0 {
		if last := &h.spans[n-1]; s.fromMs >= last.toMs && s.fromMs-last.fromMs < resolutionMs {
			last.last, last.toMs, last.errorMs = s.last, s.toMs, s.toMs-last.fromMs
			return
		}
		h.compact(state.Queue(id), s.toMs)
	}
	h.spans = append(h.spans, s)
}

// compact drops the spans without a live message, and frees capacity for one more span.
func (h *history) compact(q *queue.Queue, nowMs int64) {
	hasNoLiveMessage := func(s span) bool {
		if q == nil { // the same entry has deleted it
			return true
		}
		seq, ok := q.Next(s.first)
		return !ok || seq > s.last
	}
	if len(h.spans) == spansMax || hasNoLiveMessage(h.spans[0]) {
		h.spans = slices.DeleteFunc(h.spans, hasNoLiveMessage)
	}
	if len(h.spans) < spansMax {
		return
	}
	// Merge the pair that loses the least precision relative to its age.
	best, leastCost := 0, math.Inf(1)
	for i := range len(h.spans) - 1 {
		m := merge(&h.spans[i], &h.spans[i+1])
		if cost := float64(m.errorMs) / float64(distance(nowMs, m.toMs)+resolutionMs); cost < leastCost {
			best, leastCost = i, cost
		}
	}
	h.spans[best] = merge(&h.spans[best], &h.spans[best+1])
	h.spans = slices.Delete(h.spans, best+1, best+2)
}

// merge joins two adjacent spans. The interpolation error that this adds is largest where the two spans meet.
func merge(a, b *span) span {
	m := span{first: a.first, last: b.last, fromMs: a.fromMs, toMs: b.toMs}
	m.errorMs = max(a.errorMs+distance(m.interpolate(a.last), a.toMs), b.errorMs+distance(m.interpolate(b.first), b.fromMs))
	return m
}

func (s *span) interpolate(seq mq.Seq) int64 {
	if seq == s.first {
		return s.fromMs
	}
	return s.fromMs + int64(math.Round(float64(s.toMs-s.fromMs)*float64(seq-s.first)/float64(s.last-s.first)))
}

func distance(a, b int64) int64 { return max(a-b, b-a) }
