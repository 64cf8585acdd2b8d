package queue

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

// copyPayload encodes the messages of a queue, starting at from, as the payload of a StepCopy.
func copyPayload(s *State, id mq.QueueID, from mq.Seq) (payload []byte) {
	last := mq.Seq(0)
	for seq, ok := s.Queue(id).Next(from); ok; seq, ok = s.Queue(id).Next(seq + 1) {
		payload = AppendCopiedMessage(payload, last, seq, 1, 2, 3, mq.NewContent("", "q", nil, 0))
		last = seq
	}
	return payload
}

func liveSeqs(s *State, id mq.QueueID) (seqs []mq.Seq) {
	for seq, ok := s.Queue(id).Next(0); ok; seq, ok = s.Queue(id).Next(seq + 1) {
		seqs = append(seqs, seq)
	}
	return seqs
}

func stepPart(kind Step, attempt uint64, payload []byte) []byte {
	return AppendStep(nil, kind, 1, attempt, payload)
}

// applyStep applies one step to queue 1 and reports whether it succeeded.
func applyStep(t testingT, s *State, kind Step, attempt uint64, payload []byte) bool {
	t.Helper()
	fx := apply(t, s, stepPart(kind, attempt, payload))
	if len(fx.Relocations) != 1 || fx.Relocations[0].Step != kind || fx.Relocations[0].Attempt != attempt {
		t.Fatalf("got %+v", fx.Relocations)
	}
	return fx.Relocations[0].Done
}

func TestRelocationPreservesQueue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		source, dest := New(), New()
		number := uint64(0)
		mutateSource := func(limit int) {
			for range rapid.IntRange(0, 4).Draw(t, "changes") {
				number++
				ops := enqueueOps(rapid.IntRange(0, limit).Draw(t, "messages"), 1)
				apply(t, source, AppendBatch(nil, Origin{1, 1, number}, ops))
				if q := source.Queue(1); q != nil && q.Last() > 0 {
					first := mq.Seq(rapid.Uint64Range(1, uint64(q.Last())).Draw(t, "first"))
					last := min(q.Last(), first+mq.Seq(rapid.IntRange(0, limit).Draw(t, "span")))
					apply(t, source, appendDrop(nil, 1, first, last), AppendReserve(nil, 1, last))
					if seq, ok := q.Next(last); ok {
						apply(t, source, AppendReturn(nil, 1, []Returned{{Seq: seq, Failed: 1, Acquired: 2}}))
					}
				}
			}
		}
		mutateSource(3000)
		applyStep(t, dest, StepPrepare, 9, nil)
		if source.Queue(1) != nil {
			applyStep(t, dest, StepCopy, 9, copyPayload(source, 1, 0))
		}
		if rapid.Bool().Draw(t, "restart") {
			dest = snapshotRoundTrip(t, dest)
		}
		mutateSource(1500) // during the copy
		applyStep(t, source, StepFreeze, 9, nil)
		applyStep(t, dest, StepCopy, 9, copyPayload(source, 1, dest.Queue(1).Last()+1))
		b := source.AppendQueue(nil, 1, math.MaxUint64)
		copiedSeqs := liveSeqs(dest, 1)
		fx := apply(t, dest, stepPart(StepActivate, 9, b))
		if !fx.Relocations[0].Done || !bytes.Equal(dest.AppendQueue(nil, 1, math.MaxUint64), b) {
			t.Fatalf("relocated queue differs: %+v", fx.Relocations)
		}
		for _, r := range fx.Settled {
			for seq := r.First; seq <= r.Last; seq++ {
				at, found := slices.BinarySearch(copiedSeqs, seq)
				if !found {
					t.Fatalf("message %d was settled but never copied", seq)
				}
				copiedSeqs = slices.Delete(copiedSeqs, at, at+1)
			}
		}
		if !slices.Equal(copiedSeqs, liveSeqs(dest, 1)) {
			t.Fatal("messages removed during the copy are missing from Settled")
		}
		if err := dest.Audit(); err != nil {
			t.Fatal(err)
		}
		if r := snapshotRoundTrip(t, dest); r.Digest() != dest.Digest() {
			t.Fatal("a restored replica differs")
		}
		apply(t, dest, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(1, 1)))
		if got := dest.Queue(1).Last(); got != source.Queue(1).Last()+1 {
			t.Fatalf("next seq = %d, want %d + 1", got, source.Queue(1).Last())
		}
	})
}

func TestFrozenQueueIgnoresChanges(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(5, 1)))
	before := liveSeqs(s, 1)
	applyStep(t, s, StepFreeze, 9, nil)
	fx := apply(t, s, AppendBatch(nil, Origin{1, 1, 2}, append(enqueueOps(2, 2, 1), AppendSettle(nil, 1, 1, 2)...)),
		appendDrop(nil, 1, 3, 3), appendOlderPurge(nil, 1, 5, nil, 1), AppendReserve(nil, 1, 4), AppendReturn(nil, 1, []Returned{{Seq: 4, Failed: 1, Acquired: 1}}),
		appendMove(nil, 1, []byte("x"), []mq.Seq{4}))
	if want := []Span{{First: 0, Last: 1, Queue: 1, Result: Moved}}; !slices.Equal(fx.Results[0].Refused, want) {
		t.Errorf("refused = %v, want %v", fx.Results[0].Refused, want)
	}
	if q := s.Queue(1); !slices.Equal(liveSeqs(s, 1), before) || q.HighWater() != 0 || q.HasNotes() || s.HasMoves(1) {
		t.Errorf("frozen queue changed: live = %v", liveSeqs(s, 1))
	}
	if s.Queue(2).Count() != 2 {
		t.Error("another queue did not get its messages")
	}
	for range 2 { // StepUnfreeze is idempotent
		if !applyStep(t, s, StepUnfreeze, 9, nil) {
			t.Error("StepUnfreeze failed")
		}
	}
	if fx := apply(t, s, appendDrop(nil, 1, 1, 5)); len(fx.Settled) != 1 {
		t.Error("settlement ignored after StepUnfreeze")
	}
}

func TestFreezeIgnoredInLaterTerm(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(5, 1)))
	var fx Effects
	if err := s.Apply(term, append(AppendEntry(nil, term-1, 0), stepPart(StepFreeze, 9, nil)...), &fx); err != nil || len(fx.Relocations) > 0 {
		t.Errorf("got %+v, %v", fx.Relocations, err)
	}
	if s.Queue(1).IsFrozen() {
		t.Error("StepFreeze from an earlier term froze the queue")
	}
}

func TestStaleAttemptIgnored(t *testing.T) {
	s, source := New(), New()
	apply(t, source, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(3, 1)))
	messages, finalState := copyPayload(source, 1, 0), source.AppendQueue(nil, 1, math.MaxUint64)
	for _, x := range []struct {
		kind     Step
		attempt  uint64
		payload  []byte
		wantDone bool
	}{
		{StepPrepare, 7, nil, true}, {StepCopy, 7, messages, true}, {StepCopy, 7, messages, true},
		{StepPrepare, 8, nil, true},
		{StepCopy, 7, messages, false}, {StepActivate, 7, finalState, false}, {StepPrepare, 7, nil, false},
		{StepActivate, 8, finalState, false}, // its messages are missing
		{StepCopy, 8, messages, true}, {StepActivate, 8, finalState, true}, {StepActivate, 8, finalState, true},
		{StepPrepare, 8, nil, false}, {StepCopy, 8, messages, false}, {StepFreeze, 8, nil, false}, {StepFreeze, 9, nil, true}, {StepFreeze, 9, nil, true}, {StepActivate, 8, finalState, false},
		{StepDiscard, 8, nil, false}, {StepDiscard, 9, nil, true}, {StepUnfreeze, 8, nil, false},
	} {
		if got := applyStep(t, s, x.kind, x.attempt, x.payload); got != x.wantDone {
			t.Errorf("step %#x of attempt %d: Done = %v", x.kind, x.attempt, got)
		}
	}
	if got := liveSeqs(s, 1); len(got) != 0 {
		t.Errorf("live = %v after StepDiscard, want none", got)
	}
	if err := s.Audit(); err != nil {
		t.Error(err)
	}
}

func TestCheckStep(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(3, 1)))
	for _, part := range [][]byte{
		stepPart(StepPrepare, 7, nil), stepPart(StepCopy, 7, copyPayload(s, 1, 0)), stepPart(StepActivate, 7, s.AppendQueue(nil, 1, math.MaxUint64)),
	} {
		if r, err := CheckStep(part); err != nil || r.Queue != 1 || r.Attempt != 7 {
			t.Errorf("got %+v, %v", r, err)
		}
		for n := range part {
			if _, err := CheckStep(part[:n]); err == nil {
				t.Errorf("CheckStep accepted %d of %d bytes of step %#x", n, len(part), part[0])
			}
		}
		if _, err := CheckStep(append(slices.Clone(part), 0)); err == nil {
			t.Error("CheckStep accepted a trailing byte")
		}
	}
	for _, part := range [][]byte{AppendDelete(nil, 1), stepPart(StepPrepare, 0, nil), stepPart(StepCopy, 7, AppendCopiedMessage(nil, 0, 1, 0, 0, 0, []byte{1})), AppendStep(nil, StepActivate, 2, 7, s.AppendQueue(nil, 1, math.MaxUint64))} {
		if _, err := CheckStep(part); err == nil {
			t.Errorf("CheckStep accepted %x", part)
		}
	}
}

func TestCopyRejectsHugeSeqGap(t *testing.T) {
	s := New()
	applyStep(t, s, StepPrepare, 9, nil)
	hugeGap := AppendCopiedMessage(AppendCopiedMessage(nil, 0, 1, 0, 0, 0, nil), 1, seqMax, 0, 0, 0, nil)
	if applyStep(t, s, StepCopy, 9, hugeGap) {
		t.Error("StepCopy accepted a seq gap above chunksMax")
	}
	if err := s.Audit(); err != nil {
		t.Error(err)
	}
}
