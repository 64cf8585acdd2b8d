package queue

import (
	"maps"
	"slices"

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
		return appendDrop(dst, p.queues[0], p.first, p.last)
	case partReserve:
		return AppendReserve(dst, p.queues[0], p.last)
	case partPurge:
		return appendOlderPurge(dst, p.queues[0], p.last, p.except, 99)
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
		return appendOlderBatch(dst, partRefusalBatch, p.origin, p.refusals, ops)
	}
	return appendPlainBatch(dst, p.origin, ops)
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
		if refusalIndex >= 0 && refusals[refusalIndex].Result != Buried {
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
		switch n := len(runs); {
		case complete && !m.enqueue(op, content, refusals, h):
		case n > 0 && runs[n-1].Last+1 == message:
			runs[n-1].Last = message
		default:
			runs = append(runs, Span{First: message, Last: message})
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
