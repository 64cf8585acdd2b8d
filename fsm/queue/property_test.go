package queue

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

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
				refusals = append(refusals, Refusal{m, position, rapid.SampledFrom([]EnqueueResult{Full, Buried}).Draw(t, "result")})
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
	entry = appendOlderBatch(entry, partRefusalBatch, Origin{1, 2, 2}, []Refusal{{0, 1, Buried}, {1, 0, Full}}, enqueueOps(2, 1, 300))
	entry = AppendReturn(entry, 1, []Returned{{1, 1, 0, 1, 0}, {1, 300, 5, 6, 0}})
	entry = AppendReturnDelayed(entry, 1, []Returned{{1, 1, 0, 2, 1 << 40}, {1, 300, 5, 7, 0}})
	parts := AppendPart(AppendPart(nil, 0, 9, []byte("\x00\x00\x00\x00")), 4, 9, []byte("\x00\x00xyz"))
	entry = AppendBatch(entry, Origin{1, 2, 3}, AppendPart(AppendWhole(parts, 9, 3, AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, nil)), 0, 9, []byte{7}))
	entry = AppendDiscardPartial(entry, 3, 4)
	entry = AppendReserve(entry, 1, 1000)
	entry = appendOlderPurge(entry, 300, 9, []mq.Seq{1, 4}, 5)
	entry = appendDrop(entry, 1, 0, 1<<63)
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
