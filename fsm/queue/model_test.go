package queue

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

// model is a simple reference implementation of State that tracks each live message individually.
type model struct {
	queues map[mq.QueueID]*modelQueue
	nodes  map[uint32]*modelNode
}

type modelNode struct {
	incarnation    mq.IncarnationID
	lastBatch      uint64
	refused        map[uint64][]Span // by batch; nil if nothing was refused
	partialMessage []byte
	total          int // its total size; 0 if there is none
}

type modelQueue struct {
	last, highWater mq.Seq
	live            map[mq.Seq]bool
	notes           map[mq.Seq]Note
	due             map[mq.Seq]int64
	windows         map[uint64][]keyEntry
	terms           map[uint64]uint64 // by window
}

func newModel() *model {
	return &model{queues: map[mq.QueueID]*modelQueue{}, nodes: map[uint32]*modelNode{}}
}

func (m *model) ensureQueue(id mq.QueueID) *modelQueue {
	if m.queues[id] == nil {
		m.queues[id] = &modelQueue{live: map[mq.Seq]bool{}, notes: map[mq.Seq]Note{}, due: map[mq.Seq]int64{}, windows: map[uint64][]keyEntry{}, terms: map[uint64]uint64{}}
	}
	return m.queues[id]
}

// modelPart is one part of an entry, or one operation of a batch.
type modelPart struct {
	kind          byte
	queues        []mq.QueueID
	first, last   mq.Seq
	except        []mq.Seq
	origin        Origin
	ops           []modelPart
	refusals      []Refusal
	returned      []Returned
	guard         *modelGuard     // of an Enqueue
	offset, total int             // of an EnqueuePart; total also of an EnqueueWhole
	bytes         []byte          // of an EnqueuePart
	history       DeliveryHistory // of an EnqueuedHistory
	stale         bool            // the leader decided on the part in an earlier term than the one in which it is logged
}

type modelGuard struct {
	nowMs   int64
	windows []Window
}

func (p modelPart) appendTo(dst []byte) []byte {
	switch p.kind {
	case byte(Enqueue):
		if o := p.guard; o != nil {
			return AppendEnqueueOnce(dst, o.nowMs, o.windows, p.queues, Persistent, 3, -7, []byte("body"))
		}
		return AppendEnqueue(dst, p.queues, Persistent, 3, -7, []byte("body"))
	case byte(EnqueuePart):
		return AppendPart(dst, p.offset, p.total, p.bytes)
	case byte(EnqueueWhole):
		inner := AppendEnqueue(nil, p.queues, Persistent, 3, -7, nil)
		if o := p.guard; o != nil {
			inner = AppendEnqueueOnce(nil, o.nowMs, o.windows, p.queues, Persistent, 3, -7, nil)
		}
		return AppendWhole(dst, p.total, min(p.total, 3), inner)
	case byte(EnqueuedHistory):
		return AppendHistory(dst, p.history)
	case byte(Settle):
		return AppendSettle(dst, p.queues[0], p.first, p.last)
	case partDiscardPartial:
		return AppendDiscardPartial(dst, p.origin.Node, p.origin.Incarnation)
	case partDrop:
		return AppendDrop(dst, p.queues[0], p.first, p.last)
	case partReserve:
		return AppendReserve(dst, p.queues[0], p.last)
	case partPurge:
		return AppendPurge(dst, p.queues[0], p.last, p.except, 99)
	case partDelete:
		return AppendDelete(dst, p.queues[0])
	case partReturn:
		return AppendReturn(dst, p.queues[0], p.returned)
	case partReturnDelayed:
		return AppendReturnDelayed(dst, p.queues[0], p.returned)
	}
	var ops []byte
	for _, op := range p.ops {
		ops = op.appendTo(ops)
	}
	if p.kind == partRefusalBatch {
		return AppendRefusalBatch(dst, p.origin, p.refusals, ops)
	}
	return AppendBatch(dst, p.origin, ops)
}

type modelSeq struct {
	queue mq.QueueID
	seq   mq.Seq
}

type modelMessage struct {
	modelSeq
	flags, priority uint8
	buried          bool
	expiryMs        int64
	content         string
}

// modelEffects holds the effects of a sequence of parts, in a form that does not depend on entry boundaries.
type modelEffects struct {
	results  []Result
	enqueued []modelMessage
	settled  map[modelSeq]bool
	reserved []Reserved
	returned []Returned
	restored []Restored
	purged   []Purged
	deleted  []mq.QueueID
}

func (h *modelEffects) addEffects(t *rapid.T, fx *Effects) {
	if h.settled == nil {
		h.settled = map[modelSeq]bool{}
	}
	h.results = append(h.results, fx.Results...)
	h.reserved = append(h.reserved, fx.Reserved...)
	h.returned = append(h.returned, fx.Returned...)
	h.restored = append(h.restored, fx.Restored...)
	h.purged = append(h.purged, fx.Purged...)
	h.deleted = append(h.deleted, fx.Deleted...)
	for _, e := range fx.Enqueued {
		h.enqueued = append(h.enqueued, modelMessage{modelSeq{e.Queue, e.Seq}, e.Flags, e.Priority, e.Buried, e.ExpiryMs, string(e.Content)})
	}
	for i, r := range fx.Settled {
		if r.First > r.Last {
			t.Fatalf("empty range %v", r)
		}
		if i > 0 && fx.Settled[i-1].Queue == r.Queue && fx.Settled[i-1].Last+1 == r.First {
			t.Fatalf("ranges %v and %v were not merged", fx.Settled[i-1], r)
		}
		for seq := r.First; seq <= r.Last; seq++ {
			h.settled[modelSeq{r.Queue, seq}] = true
		}
	}
}

func (m *model) apply(p modelPart, h *modelEffects) {
	switch p.kind {
	case partDiscardPartial:
		if n := m.nodes[p.origin.Node]; n != nil && n.incarnation == p.origin.Incarnation {
			n.partialMessage, n.total = nil, 0
		}
	case byte(Settle), partDrop:
		m.settle(p.queues[0], p.first, p.last, nil, h)
	case partReserve:
		q := m.ensureQueue(p.queues[0])
		q.highWater = max(q.highWater, p.last)
		h.reserved = append(h.reserved, Reserved{p.queues[0], q.highWater})
	case partReturn, partReturnDelayed:
		q := m.queues[p.queues[0]]
		for _, r := range p.returned {
			if q == nil || !q.live[r.Seq] {
				continue
			}
			n := q.notes[r.Seq]
			if p.kind == partReturnDelayed && (r.Acquired > n.Acquired || r.Acquired == n.Acquired && r.DueMs > q.due[r.Seq]) {
				q.due[r.Seq] = r.DueMs
			}
			n.Failed, n.Acquired = max(n.Failed, r.Failed), max(n.Acquired, r.Acquired)
			q.notes[r.Seq] = n
			h.returned = append(h.returned, Returned{p.queues[0], r.Seq, n.Failed, n.Acquired, q.due[r.Seq]})
		}
	case partPurge:
		if !p.stale {
			n := m.settle(p.queues[0], 0, p.last, p.except, h)
			h.purged = append(h.purged, Purged{p.queues[0], 99, n})
		}
	case partDelete:
		m.settle(p.queues[0], 0, 1<<62, nil, h)
		delete(m.queues, p.queues[0])
		h.deleted = append(h.deleted, p.queues[0])
	case partBatch, partRefusalBatch:
		m.applyBatch(p, h)
	}
}

// enqueue adds a message to the queues that accept it, and reports whether any queue refused it.
func (m *model) enqueue(p modelPart, content string, refusals []Refusal, h *modelEffects) (refused bool) {
	refused = len(refusals) > 0
	for position, id := range p.queues {
		refusalIndex := slices.IndexFunc(refusals, func(r Refusal) bool { return int(r.Queue) == position })
		if refusalIndex >= 0 && !refusals[refusalIndex].Bury {
			continue
		}
		q := m.ensureQueue(id)
		if p.guard != nil {
			admitted, stale := q.admit(p.guard, refusalIndex >= 0)
			if refused = refused || stale; !admitted {
				continue
			}
		}
		q.last++
		q.live[q.last] = true
		if refusalIndex >= 0 {
			q.notes[q.last] = Note{Buried: true}
		}
		h.enqueued = append(h.enqueued, modelMessage{modelSeq{id, q.last}, Persistent, 3, refusalIndex >= 0, -7, content})
	}
	return refused
}

func (q *modelQueue) admit(o *modelGuard, bury bool) (admitted, stale bool) {
	if bury { // a buried message bypasses OwnWindow
		o = &modelGuard{nowMs: o.nowMs, windows: slices.DeleteFunc(slices.Clone(o.windows), func(w Window) bool { return w.ID == OwnWindow })}
	}
	hasKey := func(w Window) func(s keyEntry) bool { return func(s keyEntry) bool { return s.key == w.Key } }
	repeatsTerm := func(w Window) bool { return w.Keys == 0 && w.Term != 0 && w.Term == q.terms[w.ID] }
	for _, w := range o.windows {
		if i := slices.IndexFunc(q.windows[w.ID], hasKey(w)); i >= 0 && !repeatsTerm(w) {
			if expiresMs := q.windows[w.ID][i].expiresMs; expiresMs == 0 || expiresMs > o.nowMs {
				return false, false
			}
		}
	}
	for _, w := range o.windows {
		if w.Term != 0 && w.Term < q.terms[w.ID] || repeatsTerm(w) {
			return false, true
		}
	}
	for _, w := range o.windows {
		s := keyEntry{key: w.Key, expiresMs: w.ExpiresMs}
		if w.ID == OwnWindow {
			s.expiresMs, s.seq = 0, q.last+1
		}
		keys := append(slices.DeleteFunc(q.windows[w.ID], hasKey(w)), s)
		for (w.ID != OwnWindow || w.Keys > 0) && len(keys) > 1 && (len(keys) > int(w.Keys) || keys[0].expiresMs != 0 && keys[0].expiresMs <= o.nowMs) {
			keys = keys[1:]
		}
		q.windows[w.ID], q.terms[w.ID] = keys, max(q.terms[w.ID], w.Term)
	}
	return true, false
}

func (m *model) settle(id mq.QueueID, first, last mq.Seq, except []mq.Seq, h *modelEffects) (n uint64) {
	if q := m.queues[id]; q != nil {
		for seq := range q.live {
			if seq >= first && seq <= last && !slices.Contains(except, seq) {
				delete(q.live, seq)
				delete(q.notes, seq)
				delete(q.due, seq)
				q.windows[OwnWindow] = slices.DeleteFunc(q.windows[OwnWindow], func(s keyEntry) bool { return s.seq == seq })
				h.settled[modelSeq{id, seq}] = true
				n++
			}
		}
	}
	return n
}

func (m *model) applyBatch(p modelPart, h *modelEffects) {
	n := m.nodes[p.origin.Node]
	if n == nil {
		n = &modelNode{refused: map[uint64][]Span{}}
		m.nodes[p.origin.Node] = n
	}
	if p.origin.Incarnation > n.incarnation {
		*n = modelNode{incarnation: p.origin.Incarnation, refused: map[uint64][]Span{}}
	}
	r := Result{Origin: p.origin, Last: n.lastBatch}
	switch {
	case p.origin.Incarnation < n.incarnation:
		r.Code, r.Last = Ended, 0
	case p.origin.Seq <= n.lastBatch:
		r.Code, r.Refused = Duplicate, n.refused[p.origin.Seq]
	case p.origin.Seq != n.lastBatch+1:
		r.Code = Gap
	default:
		n.lastBatch++
		r.Last = n.lastBatch
		r.Refused = m.applyOps(n, p, h)
		if r.Refused != nil {
			n.refused[n.lastBatch] = r.Refused
			n.dropOldRefusals()
		}
	}
	h.results = append(h.results, r)
}

func (m *model) applyOps(n *modelNode, p modelPart, h *modelEffects) (runs []Span) {
	message, prevEnqueued := uint32(0), []modelMessage(nil)
	for _, op := range p.ops {
		content, complete, enqueuedStart := "body", true, len(h.enqueued)
		last := prevEnqueued
		prevEnqueued = nil
		switch op.kind {
		case byte(Enqueue):
		case byte(EnqueuedHistory):
			m.restoreHistory(op.history, last, h)
			continue
		case byte(EnqueueWhole):
			_, ok := mq.ParseContent(n.partialMessage)
			content, complete = string(n.partialMessage), ok && n.total == op.total && len(n.partialMessage) == op.total
			n.partialMessage, n.total = nil, 0
		case byte(EnqueuePart):
			n.addPart(op)
			continue
		default:
			m.apply(op, h)
			continue
		}
		var refusals []Refusal
		for _, r := range p.refusals {
			if r.Message == message {
				refusals = append(refusals, r)
			}
		}
		if !complete || m.enqueue(op, content, refusals, h) {
			runs = appendSpan(runs, message)
		}
		prevEnqueued = h.enqueued[enqueuedStart:]
		message++
	}
	return runs
}

func (m *model) restoreHistory(p DeliveryHistory, enqueued []modelMessage, h *modelEffects) {
	for _, e := range enqueued {
		if e.buried {
			continue
		}
		q := m.queues[e.queue]
		if p.Delivered {
			q.highWater = max(q.highWater, e.seq)
		}
		if p.Acquired > 0 {
			q.notes[e.seq], q.due[e.seq] = Note{Failed: p.Failed, Acquired: p.Acquired}, p.DueMs
			h.returned = append(h.returned, Returned{e.queue, e.seq, p.Failed, p.Acquired, p.DueMs})
		}
		h.restored = append(h.restored, Restored{e.queue, e.seq, p.DueMs})
	}
}

func (n *modelNode) addPart(op modelPart) {
	if op.offset == 0 {
		n.partialMessage, n.total = nil, op.total
	}
	if n.total != op.total || len(n.partialMessage) != op.offset {
		n.partialMessage, n.total = nil, 0
		return
	}
	n.partialMessage = append(n.partialMessage, op.bytes...)
}

// dropOldRefusals keeps the last RefusalsKept batches with refusals.
func (n *modelNode) dropOldRefusals() {
	batches := slices.Sorted(maps.Keys(n.refused))
	for len(batches) > RefusalsKept {
		delete(n.refused, batches[0])
		batches = batches[1:]
	}
}

// check compares a state with the model.
func (m *model) check(t *rapid.T, s *State) {
	var ids []mq.QueueID
	for id, want := range m.queues {
		ids = append(ids, id)
		got := s.Queue(id)
		if got == nil {
			t.Fatalf("queue %d is missing", id)
		}
		if got.Count() != uint64(len(want.live)) || got.Last() != want.last || got.HighWater() != want.highWater {
			t.Fatalf("queue %d: got count %d last %d high water %d, want %d %d %d", id,
				got.Count(), got.Last(), got.HighWater(), len(want.live), want.last, want.highWater)
		}
		notes := map[mq.Seq]Note{}
		var notedSeqs []mq.Seq
		got.EachNote(func(seq mq.Seq, n Note) {
			notedSeqs = append(notedSeqs, seq)
			if notes[seq] = n; got.Note(seq) != n {
				t.Fatalf("queue %d, seq %d: EachNote yields %v, but Note returns %v", id, seq, n, got.Note(seq))
			}
		})
		if !maps.Equal(notes, want.notes) || !slices.IsSorted(notedSeqs) || got.HasNotes() != (len(notedSeqs) > 0) {
			t.Fatalf("queue %d: got notes %v, want %v", id, notes, want.notes)
		}
		due := map[mq.Seq]int64{}
		got.EachDueTime(func(seq mq.Seq, dueMs int64) {
			if due[seq] = dueMs; got.DueTime(seq) != dueMs {
				t.Fatalf("queue %d, seq %d: EachDueTime yields %d, but DueTime returns %d", id, seq, dueMs, got.DueTime(seq))
			}
		})
		maps.DeleteFunc(want.due, func(_ mq.Seq, dueMs int64) bool { return dueMs == 0 })
		if !maps.Equal(due, want.due) {
			t.Fatalf("queue %d: got due times %v, want %v", id, due, want.due)
		}
		var live, next []mq.Seq
		for seq := range want.last + 3 {
			if want.live[seq] {
				live = append(live, seq)
			}
			if got.Live(seq) != want.live[seq] {
				t.Fatalf("queue %d: Live(%d) is %v", id, seq, got.Live(seq))
			}
		}
		for seq, ok := got.Next(0); ok; seq, ok = got.Next(seq + 1) {
			next = append(next, seq)
		}
		if !slices.Equal(next, live) {
			t.Fatalf("queue %d: Next yields %v, want %v", id, next, live)
		}
	}
	slices.Sort(ids)
	if got := s.Queues(); !slices.Equal(got, ids) {
		t.Fatalf("got queues %v, want %v", got, ids)
	}
}

// drawParts generates the parts of a log. It enqueues in bulk, so that queues span several chunks.
func drawParts(t *rapid.T) []modelPart {
	var parts []modelPart
	next := map[uint32]*Origin{}
	queue := rapid.SampledFrom([]mq.QueueID{1, 2, 7 << 12})
	seq := rapid.Custom(func(t *rapid.T) mq.Seq {
		if rapid.Bool().Draw(t, "low") {
			return mq.Seq(rapid.IntRange(0, 70).Draw(t, "seq"))
		}
		return mq.Seq(rapid.IntRange(0, 5000).Draw(t, "seq"))
	})
	for range rapid.IntRange(1, 25).Draw(t, "parts") {
		q := queue.Draw(t, "queue")
		p := modelPart{queues: []mq.QueueID{q}, first: seq.Draw(t, "first")}
		p.last = p.first + mq.Seq(rapid.SampledFrom([]int{0, 0, 1, 5, 64, 700, 2048}).Draw(t, "span"))
		p.kind = rapid.SampledFrom([]byte{partBatch, partBatch, partBatch, partRefusalBatch, partRefusalBatch, partReturn, partReturnDelayed, partReturnDelayed, partDrop, partReserve, partPurge, partDelete, partDiscardPartial}).Draw(t, "kind")
		switch p.kind {
		case partPurge:
			p.except = slices.Sorted(slices.Values(rapid.SliceOfN(seq, 0, 5).Draw(t, "except")))
			p.stale = rapid.Bool().Draw(t, "stale")
		case partReturn, partReturnDelayed:
			for seq := p.first; seq <= min(p.last, p.first+80); seq += mq.Seq(rapid.IntRange(1, 40).Draw(t, "step")) {
				failed := rapid.Uint32Range(0, 3).Draw(t, "failed")
				if seq > 0 {
					p.returned = append(p.returned, Returned{q, seq, failed, failed + rapid.Uint32Range(1, 3).Draw(t, "nacked"), 0})
					if p.kind == partReturnDelayed {
						p.returned[len(p.returned)-1].DueMs = rapid.SampledFrom([]int64{0, 5, 9, 1 << 62}).Draw(t, "due")
					}
				}
			}
		case partDiscardPartial:
			p.origin = Origin{Node: uint32(rapid.IntRange(1, 3).Draw(t, "node")), Incarnation: mq.IncarnationID(rapid.IntRange(4, 6).Draw(t, "session"))}
		case partDelete:
			if rapid.IntRange(0, 3).Draw(t, "rarely") > 0 {
				continue
			}
		case partBatch, partRefusalBatch:
			number := uint32(rapid.IntRange(1, 2).Draw(t, "node"))
			if next[number] == nil {
				next[number] = &Origin{Node: number, Incarnation: 5}
			}
			o := next[number]
			switch rapid.IntRange(0, 11).Draw(t, "origin") {
			case 0: // a duplicate or a gap
				p.origin = *o
				p.origin.Seq = uint64(rapid.IntRange(0, int(o.Seq)+3).Draw(t, "seq"))
				o.Seq = max(o.Seq, min(p.origin.Seq, o.Seq+1))
			case 1: // an older incarnation
				p.origin = Origin{number, o.Incarnation - 1, 1}
			case 2: // a newer incarnation
				o.Incarnation, o.Seq = o.Incarnation+1, 0
				fallthrough
			default:
				o.Seq++
				p.origin = *o
			}
			p.ops = drawBatch(t, queue, seq)
			if p.kind == partRefusalBatch {
				p.refusals = drawRefusals(t)
			}
		}
		parts = append(parts, p)
	}
	return parts
}

// drawRefusals generates refusals, including some for messages and queues that the batch lacks.
func drawRefusals(t *rapid.T) (refusals []Refusal) {
	message := rapid.SampledFrom([]uint32{0, 1, 2, 3, 29, 30, 40, 1000, 1100})
	for _, m := range slices.Sorted(slices.Values(rapid.SliceOfNDistinct(message, 0, 6, rapid.ID[uint32]).Draw(t, "messages"))) {
		for position := range uint32(4) {
			if rapid.Bool().Draw(t, "refuse") {
				refusals = append(refusals, Refusal{m, position, rapid.Bool().Draw(t, "bury")})
			}
		}
	}
	return refusals
}

func drawBatch(t *rapid.T, queue *rapid.Generator[mq.QueueID], seq *rapid.Generator[mq.Seq]) (ops []modelPart) {
	for range rapid.IntRange(0, 4).Draw(t, "ops") {
		if rapid.Bool().Draw(t, "settle") {
			first := seq.Draw(t, "first")
			last := first + mq.Seq(rapid.SampledFrom([]int{0, 0, 1, 9, 64, 1500}).Draw(t, "span"))
			ops = append(ops, modelPart{kind: byte(Settle), queues: []mq.QueueID{queue.Draw(t, "queue")}, first: first, last: last})
			continue
		}
		if rapid.IntRange(0, 3).Draw(t, "history") == 0 {
			p := DeliveryHistory{Delivered: rapid.Bool().Draw(t, "delivered"), Acquired: rapid.Uint32Range(0, 3).Draw(t, "acquired")}
			if p.Acquired > 0 {
				p.Failed, p.DueMs = rapid.Uint32Range(0, p.Acquired).Draw(t, "failed"), rapid.SampledFrom([]int64{0, 7}).Draw(t, "due")
			}
			ops = append(ops, modelPart{kind: byte(EnqueuedHistory), history: p})
			continue
		}
		ids := rapid.SliceOfNDistinct(queue, 1, 3, rapid.ID[mq.QueueID]).Draw(t, "queues")
		if rapid.IntRange(0, 2).Draw(t, "in parts") == 0 {
			ops = append(ops, drawMultipart(t, ids)...)
			continue
		}
		for range rapid.SampledFrom([]int{1, 1, 2, 30, 70, 1100}).Draw(t, "messages") {
			ops = append(ops, modelPart{kind: byte(Enqueue), queues: ids, guard: drawGuard(t)})
		}
	}
	return ops
}

// drawMultipart generates some consecutive parts of a message, and sometimes its EnqueueWhole. A later batch
// may or may not continue the message.
func drawMultipart(t *rapid.T, ids []mq.QueueID) (ops []modelPart) {
	content := append(mq.NewContent("x", "k", []byte{0, 0}, 0), rapid.SampledFrom([]string{"0123456789", "abcdefghij"}).Draw(t, "body")...)
	if rapid.IntRange(0, 9).Draw(t, "malformed") == 0 {
		content[0] = 200 // a name length beyond the end of the content
	}
	const parts, partBytes = 3, 7
	first := rapid.SampledFrom([]int{0, 0, 0, 1, 2}).Draw(t, "first part")
	last := rapid.SampledFrom([]int{0, 1, 2, 2, 2}).Draw(t, "last part")
	for i := first; i <= last; i++ {
		b := content[i*partBytes:]
		if i < parts-1 {
			b = b[:partBytes]
		}
		ops = append(ops, modelPart{kind: byte(EnqueuePart), offset: i * partBytes, total: len(content), bytes: b})
	}
	if last == parts-1 && rapid.IntRange(0, 3).Draw(t, "end") > 0 {
		total := len(content) - rapid.SampledFrom([]int{0, 0, 0, 0, 1}).Draw(t, "other length")
		ops = append(ops, modelPart{kind: byte(EnqueueWhole), total: total, queues: ids, guard: drawGuard(t)})
	}
	return ops
}

// drawGuard generates deduplication windows, or usually nil.
func drawGuard(t *rapid.T) *modelGuard {
	if rapid.IntRange(0, 3).Draw(t, "once") > 0 {
		return nil
	}
	o := &modelGuard{nowMs: int64(rapid.IntRange(0, 9).Draw(t, "now"))}
	for _, id := range rapid.SliceOfNDistinct(rapid.SampledFrom([]uint64{OwnWindow, 1, 2}), 1, 2, rapid.ID[uint64]).Draw(t, "windows") {
		o.windows = append(o.windows, Window{
			Term: uint64(max(0, rapid.IntRange(-3, 3).Draw(t, "term"))),
			ID:   id, Keys: uint32(rapid.IntRange(0, 4).Draw(t, "keys")), ExpiresMs: int64(rapid.IntRange(0, 12).Draw(t, "expires")),
			Key: Key{byte(rapid.IntRange(0, 9).Draw(t, "key"))},
		})
	}
	return o
}

const term = 4

// applyParts applies each part as its own entry. If join(i), part i+1 shares the entry of part i.
func applyParts(t *rapid.T, s *State, parts []modelPart, join func(i int) bool) (h modelEffects) {
	var fx Effects
	var entry []byte
	for i, p := range parts {
		decidedTerm := uint64(term)
		if p.stale {
			decidedTerm--
		}
		if entry == nil {
			entry = AppendEntry(nil, decidedTerm, int64(i))
		}
		entry = p.appendTo(entry)
		if i+1 < len(parts) && join(i) && parts[i].stale == parts[i+1].stale {
			continue
		}
		fx.Reset()
		if err := s.Apply(term, entry, &fx); err != nil {
			t.Fatal(err)
		}
		h.addEffects(t, &fx)
		entry = nil
	}
	return h
}

func neverJoin(int) bool { return false }

func TestStateMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := drawParts(t)
		m, want := newModel(), modelEffects{settled: map[modelSeq]bool{}}
		for _, p := range parts {
			m.apply(p, &want)
		}
		s := New()
		got := applyParts(t, s, parts, neverJoin)
		m.check(t, s)
		if len(parts) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("effects:\n got %v\nwant %v", got, want)
		}
	})
}

func TestStateIndependentOfEntryBoundaries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := drawParts(t)
		separate, joined := New(), New()
		h1 := applyParts(t, separate, parts, neverJoin)
		h2 := applyParts(t, joined, parts, func(i int) bool { return rapid.Bool().Draw(t, "join") })
		if !bytes.Equal(separate.AppendTo(nil), joined.AppendTo(nil)) || separate.Hash() != joined.Hash() {
			t.Fatal("states differ")
		}
		if !reflect.DeepEqual(h1, h2) {
			t.Fatalf("effects differ:\n%v\n%v", h1, h2)
		}
	})
}

func TestRestoredStateMatchesOriginal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := drawParts(t)
		original, s := New(), New()
		applyParts(t, original, parts, neverJoin)
		for i := range parts {
			applyParts(t, s, parts[i:i+1], neverJoin)
			if rapid.IntRange(0, 3).Draw(t, "restart") > 0 {
				continue
			}
			b := s.AppendTo(nil)
			s = New()
			if err := s.Restore(b); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(s.AppendTo(nil), b) {
				t.Fatal("snapshot differs after Restore")
			}
		}
		if !bytes.Equal(original.AppendTo(nil), s.AppendTo(nil)) {
			t.Fatal("states differ")
		}
	})
}

func FuzzApply(f *testing.F) {
	f.Add([]byte{}, uint8(0))
	entry := AppendEntry(nil, term, 1)
	entry = AppendBatch(entry, Origin{1, 2, 1}, AppendSettle(AppendEnqueue(nil, []mq.QueueID{1, 300}, 1, 2, 3, []byte("xy")), 1, 1, 9))
	entry = AppendRefusalBatch(entry, Origin{1, 2, 2}, []Refusal{{0, 1, true}, {1, 0, false}}, enqueueOps(2, 1, 300))
	entry = AppendReturn(entry, 1, []Returned{{1, 1, 0, 1, 0}, {1, 300, 5, 6, 0}})
	entry = AppendReturnDelayed(entry, 1, []Returned{{1, 1, 0, 2, 1 << 40}, {1, 300, 5, 7, 0}})
	parts := AppendPart(AppendPart(nil, 0, 9, []byte("\x00\x00\x00\x00")), 4, 9, []byte("\x00\x00xyz"))
	entry = AppendBatch(entry, Origin{1, 2, 3}, AppendPart(AppendWhole(parts, 9, 3, AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, nil)), 0, 9, []byte{7}))
	entry = AppendDiscardPartial(entry, 3, 4)
	entry = AppendReserve(entry, 1, 1000)
	entry = AppendPurge(entry, 300, 9, []mq.Seq{1, 4}, 5)
	entry = AppendDrop(entry, 1, 0, 1<<63)
	f.Add(AppendDelete(entry, 1), uint8(4))
	f.Fuzz(func(t *testing.T, entry []byte, flip uint8) {
		s := New()
		var fx Effects
		start := AppendEntry(nil, term, 0)
		start = AppendBatch(start, Origin{1, 1, 1}, AppendEnqueue(nil, []mq.QueueID{1, 300}, 0, 0, 0, nil))
		if err := s.Apply(term, start, &fx); err != nil {
			t.Fatal(err)
		}
		fx.Reset()
		before := s.AppendTo(nil)
		if err := s.Apply(term, entry, &fx); err != nil {
			if !bytes.Equal(before, s.AppendTo(nil)) || len(fx.Results)+len(fx.Enqueued)+len(fx.Settled)+len(fx.Deleted) > 0 {
				t.Fatalf("failed entry was partly applied: %v", err)
			}
			return
		}
		r := New()
		if err := r.Restore(s.AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		_ = CheckOps(entry, func(op Op) { _ = op.Content })
	})
}
