package queue

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

// drawEntries groups parts into entries at random.
func drawEntries(t *rapid.T, parts []modelPart) (entries [][]byte) {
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
		if i+1 < len(parts) && parts[i].stale == parts[i+1].stale && rapid.Bool().Draw(t, "join") {
			continue
		}
		entries = append(entries, entry)
		entry = nil
	}
	return entries
}

// corrupt returns a copy of entry that is truncated, extended or has a flipped bit.
func corrupt(t *rapid.T, entry []byte) []byte {
	entry = slices.Clone(entry)
	switch rapid.IntRange(0, 3).Draw(t, "corruption") {
	case 0:
		return entry[:rapid.IntRange(0, len(entry)-1).Draw(t, "cut")]
	case 1:
		return append(entry, rapid.SliceOfN(rapid.Byte(), 1, 9).Draw(t, "tail")...)
	default:
		at := rapid.IntRange(0, min(len(entry)-1, 200)).Draw(t, "at")
		entry[at] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		return entry
	}
}

// snapshotRoundTrip restores s from a snapshot.
func snapshotRoundTrip(t *rapid.T, s *State) *State {
	b := s.AppendTo(nil)
	r := New()
	if err := r.Restore(b); err != nil {
		t.Fatal(err)
	}
	return r
}

func TestReplicasAgreeAcrossRestartsAndBadEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		replicas := []*State{New(), New(), New()}
		fx := make([]Effects, len(replicas))
		apply := func(entry []byte) {
			var errs int
			for i, s := range replicas {
				fx[i].Reset()
				before := s.Hash()
				if err := s.Apply(term, entry, &fx[i]); err != nil {
					if errs++; s.Hash() != before {
						t.Fatalf("replica %d partly applied an entry: %v", i, err)
					}
				}
			}
			if errs != 0 && errs != len(replicas) {
				t.Fatalf("only %d replicas rejected the entry", errs)
			}
		}
		for index, entry := range drawEntries(t, drawParts(t)) {
			apply(entry)
			if rapid.IntRange(0, 3).Draw(t, "bad") == 0 {
				apply(corrupt(t, entry))
			}
			for i, s := range replicas {
				if s.Hash() != replicas[0].Hash() || s.Digest() != replicas[0].Digest() {
					t.Fatalf("entry %d: replica %d differs from the first", index, i)
				}
				if err := s.Audit(); err != nil {
					t.Fatalf("entry %d: replica %d: %v", index, i, err)
				}
				if rapid.IntRange(0, 4).Draw(t, "restart") == 0 {
					replicas[i] = snapshotRoundTrip(t, s)
				}
			}
		}
	})
}

func TestDigestDistinguishesStates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := drawParts(t)
		complete, partial := New(), New()
		applyParts(t, complete, parts, neverJoin)
		omittedIndex := rapid.IntRange(0, len(parts)).Draw(t, "left out")
		for i := range parts {
			if i != omittedIndex {
				applyParts(t, partial, parts[i:i+1], neverJoin)
			}
		}
		same := bytes.Equal(complete.AppendTo(nil), partial.AppendTo(nil))
		if got := complete.Digest() == partial.Digest(); got != same {
			t.Fatalf("digests equal = %v, states equal = %v", got, same)
		}
	})
}

func TestDigestSkipsUnchangedQueues(t *testing.T) {
	s := New()
	for id := range mq.QueueID(100) {
		apply(t, s, AppendReserve(nil, id+1, 5))
	}
	s.Digest()
	apply(t, s, AppendReserve(nil, 7, 9), AppendReserve(nil, 8, 9), AppendReserve(nil, 7, 10))
	if len(s.dirty) != 2 {
		t.Errorf("%d dirty queues, want 2", len(s.dirty))
	}
	entry := AppendReserve(AppendEntry(nil, term, 0), 7, 11)
	var fx Effects
	if got := testing.AllocsPerRun(1000, func() {
		fx.Reset()
		if err := s.Apply(term, entry, &fx); err != nil {
			t.Fatal(err)
		}
		s.Digest()
	}); got > 0 {
		t.Errorf("%v allocations", got)
	}
}

// sampleState returns a state with gaps between live messages, deduplication windows, refusals, notes and due
// times.
func sampleState(t testing.TB) *State {
	s := New()
	ops := enqueueOps(2500, 1, 300)
	ops = AppendEnqueueOnce(ops, 5, []Window{{ID: OwnWindow, Key: Key{1}}, {ID: 9, Keys: 4, ExpiresMs: 70, Key: Key{2}, Term: 6}}, []mq.QueueID{7}, 1, 2, 3, []byte("x"))
	ops = AppendSettle(AppendSettle(AppendSettle(ops, 1, 1, 3), 1, 9, 9), 1, 1200, 1400)
	entry := appendPlainBatch(nil, Origin{1, 2, 1}, ops)
	entry = appendOlderBatch(entry, partRefusalBatch, Origin{3, 4, 1}, []Refusal{{0, 0, Buried}, {1, 0, Full}}, enqueueOps(3, 8))
	entry = AppendReturnDelayed(entry, 1, []Returned{{1, 5, 1, 2, 1 << 40}, {1, 1500, 2, 3, 0}})
	apply(t, s, AppendReserve(entry, 1, 1000))
	return s
}

// Nodes of different builds compare digests. A change to the digest must also change DigestVersion.
func TestDigestGolden(t *testing.T) {
	if got, want := sampleState(t).Digest(), uint64(0x5ec84f3ff2a0178); got != want || DigestVersion != 1 {
		t.Errorf("got %#x, want %#x", got, want)
	}
}

func TestAuditDetectsCorruption(t *testing.T) {
	for name, change := range map[string]func(q *Queue, s *State){
		"missing message":       func(q *Queue, _ *State) { q.chunk(20).bitmap[0] &^= 1 << 20 },
		"extra message":         func(q *Queue, _ *State) { q.chunk(20).bitmap[0] |= 1 << 9 },
		"missing chunk":         func(q *Queue, _ *State) { q.chunks[2].liveCount = 0 },
		"wrong count":           func(q *Queue, _ *State) { q.count++ },
		"wrong high-water mark": func(q *Queue, _ *State) { q.highWater ^= 1 << 9 },
		"wrong front":           func(q *Queue, _ *State) { q.front++ },
		"missing return":        func(q *Queue, _ *State) { q.ensureNote(5).Failed = 0 },
		"wrong due time":        func(q *Queue, _ *State) { q.setDueTime(5, 3) },
		"missing note":          func(_ *Queue, s *State) { s.Queue(8).ensureNote(1).Buried = false },
		"missing key":           func(_ *Queue, s *State) { s.Queue(7).window(9).entries[0].forgotten = true },
		"wrong key expiry":      func(_ *Queue, s *State) { s.Queue(7).window(9).entries[0].expiresMs++ },
		"missing refusal":       func(_ *Queue, s *State) { s.ensureNode(3).refusedBatches[0].spans = nil },
	} {
		t.Run(name, func(t *testing.T) {
			s := sampleState(t)
			s.Digest()
			if err := s.Audit(); err != nil {
				t.Fatal(err)
			}
			change(s.Queue(1), s)
			if s.Audit() == nil {
				t.Error("Audit() = nil, want an error")
			}
		})
	}
}

func BenchmarkDigest1000DirtyQueues(b *testing.B) {
	s := New()
	var entry []byte
	for id := range mq.QueueID(1000) {
		entry = AppendReserve(entry, id+1, 5)
	}
	for b.Loop() {
		b.StopTimer()
		apply(b, s, entry)
		b.StartTimer()
		s.Digest()
	}
}

func BenchmarkAudit10MillionMessages(b *testing.B) {
	s := New()
	for i := range uint64(10_000) {
		apply(b, s, AppendBatch(nil, Origin{1, 1, i + 1}, enqueueOps(1000, 1)))
	}
	for seq := mq.Seq(2); seq < 10_000_000; seq += 500 {
		apply(b, s, appendDrop(nil, 1, seq, seq))
	}
	for b.Loop() {
		if err := s.Audit(); err != nil {
			b.Fatal(err)
		}
	}
}
