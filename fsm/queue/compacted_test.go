package queue

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/fields"
	"warren/mq"
)

func writeOps(writes ...Write) (ops []byte) {
	for _, w := range writes {
		content := w.Content
		if content == nil {
			content = testContent("")
		}
		ops = AppendWrite(AppendEnqueue(ops, []mq.QueueID{1}, 0, 0, 0, content), &w, []byte("address"))
	}
	return ops
}

func outcomesOf(r Result) (all []Outcome) {
	for p := fields.Read(r.Outcomes); p.More(); {
		_, o := ReadOutcome(&p)
		all = append(all, o)
	}
	return all
}

// mapModel is a compacted queue as a map.
type mapModel struct {
	entries map[string]Entry
	leaving []mq.Seq // in the order of their handovers
	lastSeq mq.Seq
}

func (m *mapModel) bytes() (n uint64) {
	for _, e := range m.entries {
		n += e.size()
	}
	return n
}

func (m *mapModel) write(w Write) Outcome {
	m.lastSeq++
	old, exists := m.entries[w.Key]
	o := Outcome{Previous: old}
	o.Previous.Key, o.Previous.seq = "", 0
	next := Entry{Key: w.Key, Version: uint64(m.lastSeq), Header: w.Header, DueMs: w.DueMs, HandedOver: old.HandedOver}
	if w.Content != nil {
		next.seq, next.ContentBytes = m.lastSeq, len(w.Content)
	}
	growth := int64(next.size())
	if exists {
		growth -= int64(old.size())
	}
	switch {
	case w.GuardKey != "" && m.entries[w.GuardKey].Version != w.GuardVersion:
		o.Status = WriteFenced
	case w.Conditional && old.Version != w.IfVersion, !exists && (w.Action == Update || w.Action == Rewrite):
		o.Status = WriteConflict
	case w.Action == Put && w.Bytes > 0 && growth > 0 && m.bytes()+uint64(growth) > w.Bytes:
		o.Status = WriteFull
	default:
		o.Status, o.Version = WriteApplied, next.Version
	}
	if o.Status != WriteApplied {
		return o
	}
	if w.HandOver && old.seq != 0 {
		o.HandedOver, next.HandedOver, m.leaving = old.seq, old.seq, append(m.leaving, old.seq)
	}
	switch w.Action {
	case Put:
		m.entries[w.Key] = next
	case Update:
		next.seq, next.ContentBytes = old.seq, old.ContentBytes
		m.entries[w.Key] = next
	case Rewrite:
		old.seq, old.ContentBytes = next.seq, next.ContentBytes
		m.entries[w.Key] = old
	case Delete:
		delete(m.entries, w.Key)
	case DeletePrefix:
		maps.DeleteFunc(m.entries, func(key string, _ Entry) bool { return strings.HasPrefix(key, w.Key) })
	}
	return o
}

func (m *mapModel) drawWrite(t *rapid.T) Write {
	key := rapid.SampledFrom([]string{"a", "a/b", "ab", "b", "c"})
	versionOf := func(key string) uint64 {
		return rapid.SampledFrom([]uint64{m.entries[key].Version, m.entries[key].Version, 0, 1}).Draw(t, "version")
	}
	w := Write{
		Action: rapid.SampledFrom([]Action{Put, Put, Put, Update, Delete, DeletePrefix, Rewrite, EndRewrite}).Draw(t, "action"),
		Key:    key.Draw(t, "key"), Header: rapid.StringN(0, 3, 12).Draw(t, "header"), DueMs: rapid.Int64Range(0, 3).Draw(t, "due"),
		Bytes: rapid.SampledFrom([]uint64{0, 200}).Draw(t, "limit"),
	}
	if rapid.Bool().Draw(t, "content") {
		w.Content = testContent(rapid.StringN(0, 20, 80).Draw(t, "body"))
	}
	if w.Conditional = w.Action == Rewrite || rapid.Bool().Draw(t, "conditional"); w.Conditional {
		w.IfVersion = versionOf(w.Key)
	}
	if rapid.IntRange(0, 3).Draw(t, "guard") == 3 {
		w.GuardKey = key.Draw(t, "guard key")
		w.GuardVersion = versionOf(w.GuardKey)
	}
	w.HandOver = (w.Action == Put || w.Action == Delete) && rapid.Bool().Draw(t, "hand over")
	return w
}

func (m *mapModel) check(t *rapid.T, s *State) {
	var got, want, due []Entry
	live := slices.Clone(m.leaving)
	for _, key := range slices.Sorted(maps.Keys(m.entries)) {
		if want = append(want, m.entries[key]); m.entries[key].seq != 0 {
			live = append(live, m.entries[key].seq)
		}
	}
	x := s.Queue(1).Index()
	for e := range x.From("") {
		got = append(got, *e)
	}
	if !reflect.DeepEqual(got, want) || x.Bytes() != m.bytes() {
		t.Fatalf("entries = %+v in %d bytes, want %+v in %d", got, x.Bytes(), want, m.bytes())
	}
	for e := range x.DueBy(2) {
		due = append(due, *e)
	}
	want = slices.DeleteFunc(want, func(e Entry) bool { return e.DueMs == 0 || e.DueMs > 2 })
	slices.SortStableFunc(want, func(a, b Entry) int { return int(a.DueMs - b.DueMs) })
	if len(due)+len(want) > 0 && !reflect.DeepEqual(due, want) {
		t.Fatalf("due entries = %+v, want %+v", due, want)
	}
	if slices.Sort(live); !slices.Equal(liveSeqs(s, 1), live) || s.Queue(1).HandoverCount() != len(m.leaving) {
		t.Fatalf("live messages = %v with %d handovers, want %v with %d", liveSeqs(s, 1), s.Queue(1).HandoverCount(), live, len(m.leaving))
	}
	if err := s.Audit(); err != nil {
		t.Fatal(err)
	}
}

// The second replica is restored from its snapshot after each batch, and then receives the batch again.
func TestCompactedQueueBehavesLikeMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &mapModel{entries: map[string]Entry{}}
		l, restarted := &testLog{t: t, s: New(), term: 1}, &testLog{t: t, s: New(), term: 1}
		for range rapid.IntRange(1, 20).Draw(t, "batches") {
			var ops []byte
			var want []Outcome
			leavingBefore := len(m.leaving)
			for range rapid.IntRange(1, 5).Draw(t, "writes") {
				w := m.drawWrite(t)
				ops, want = append(ops, writeOps(w)...), append(want, m.write(w))
			}
			if err := CheckOps(ops, nil); err != nil {
				t.Fatal(err)
			}
			fx := l.applyBatch(ops)
			restarted.applyBatch(ops)
			restarted.s, restarted.batch = snapshotRoundTrip(t, restarted.s), restarted.batch-1
			for _, r := range []Result{fx.Results[0], restarted.applyBatch(ops).Results[0]} {
				if got := outcomesOf(r); !reflect.DeepEqual(got, want) {
					t.Fatalf("outcomes with code %d = %+v, want %+v", r.Code, got, want)
				}
			}
			if !slices.EqualFunc(fx.HandedOver, m.leaving[leavingBefore:], func(h HandedOver, seq mq.Seq) bool { return h.Seq == seq }) {
				t.Fatalf("handed over %v, want %v", fx.HandedOver, m.leaving[leavingBefore:])
			}
			if len(m.leaving) > 0 && rapid.Bool().Draw(t, "arrives") {
				remove := AppendRemove(nil, 1, m.leaving[0], m.leaving[0], mq.Moved)
				l.apply(remove)
				restarted.apply(remove)
				m.leaving = m.leaving[1:]
			}
			m.check(t, l.s)
			if l.s.Digest() != restarted.s.Digest() || !bytes.Equal(l.s.AppendTo(nil), restarted.s.AppendTo(nil)) {
				t.Fatal("the replicas differ")
			}
		}
	})
}

func TestDigestCoversEntries(t *testing.T) {
	seen := map[uint64]bool{}
	for _, w := range []Write{{Key: "a"}, {Key: "b"}, {Key: "a", Header: "h"}, {Key: "a", DueMs: 1}} {
		l := &testLog{t: t, s: New(), term: 1}
		l.applyBatch(writeOps(w))
		if seen[l.s.Digest()] {
			t.Errorf("%+v has the digest of another state", w)
		}
		seen[l.s.Digest()] = true
	}
}

func TestDeletedCompactedQueueKeepsOnlyHandovers(t *testing.T) {
	l := &testLog{t: t, s: New(), term: 1}
	l.applyBatch(writeOps(Write{Key: "a", Content: testContent("will")}, Write{Key: "a", Content: testContent("next"), HandOver: true}))
	l.apply(AppendDelete(nil, 1))
	if s := restoreCopy(t, l.s); !slices.Equal(liveSeqs(s, 1), []mq.Seq{1}) || s.Queue(1).Index().Len() != 0 {
		t.Errorf("messages %v and %d keys are left, want only message 1", liveSeqs(s, 1), s.Queue(1).Index().Len())
	}
}

func TestMalformedWritesAreRefused(t *testing.T) {
	for name, w := range map[string]Write{
		"unknown action":        {Action: EndRewrite + 1},
		"long header":           {Header: strings.Repeat("h", HeaderBytesMax+1)},
		"long key":              {Key: strings.Repeat("k", EntryKeyBytesMax+1)},
		"update with handover":  {Action: Update, HandOver: true},
		"unconditional rewrite": {Action: Rewrite},
	} {
		if CheckOps(writeOps(w), nil) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestTruncatedSnapshotWithIndexIsRefused(t *testing.T) {
	l := &testLog{t: t, s: New(), term: 1}
	l.applyBatch(writeOps(Write{Key: "a", Header: "h", Content: testContent("x")}, Write{Key: "b", DueMs: 5}))
	b := l.s.AppendTo(nil)
	for n := range b {
		if New().Restore(b[:n]) == nil {
			t.Errorf("%d of %d bytes were accepted", n, len(b))
		}
	}
}

func encodeCaptured(t *testing.T, c *Captured) [][]byte {
	t.Helper()
	pieces, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return pieces
}

func TestCaptureIgnoresLaterWrites(t *testing.T) {
	l := &testLog{t: t, s: New(), term: 1}
	l.applyBatch(append(writeOps(Write{Key: "a", Content: testContent("x")}), enqueueOps(1, 2)...))
	want, captured := l.s.AppendTo(nil), l.s.Capture()
	l.applyBatch(writeOps(Write{Key: "b"}, Write{Action: Delete, Key: "a"}))
	if !bytes.Equal(slices.Concat(encodeCaptured(t, captured)...), want) {
		t.Error("the capture differs from the state at its time")
	}
}

func TestCorruptIndexIsNotEncoded(t *testing.T) {
	l := &testLog{t: t, s: New(), term: 1}
	l.applyBatch(writeOps(Write{Key: "a", Header: "h"}))
	l.s.Queue(1).Index().find("a").Header = "H"
	if _, err := l.s.Capture().Encode(); err == nil {
		t.Error("Encode has succeeded")
	}
}
