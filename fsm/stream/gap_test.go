package stream

import (
	"reflect"
	"testing"

	"warren/mq"
	"warren/mq/chunk"
)

func TestForkRaisesOffsetsWhateverTheClockSays(t *testing.T) {
	const id, nowMs = 7, 1_800_000_000_000
	s, at := New(), LogEntry{Term: 1}
	for i, clockMs := range []int64{0, nowMs, nowMs + 60_000, nowMs} {
		before := s.Stream(id).Stats().Next
		at.Index, at.NowMs = at.Index+1, clockMs
		s.Fork(at, id)
		restored, err := Restore(s.AppendTo(nil))
		if err != nil || !reflect.DeepEqual(restored.Stream(id).Gaps(), s.Stream(id).Gaps()) {
			t.Fatalf("the snapshot has other gaps: %v", err)
		}
		s = restored
		s.Add(at, id, mq.NewContent("", "", nil, 0), &Effects{})
		stats := s.Stream(id).Stats()
		if stats.LastChunk < before+1_000_000 || stats.Segments != i+1 || stats.MessagesFrom(0) != uint64(i+1) {
			t.Fatalf("after fork %d at offset %d: %+v", i, before, stats)
		}
	}
}

func TestImportKeepsGaps(t *testing.T) {
	const id = 7
	s := New()
	for step, offset := range []uint64{4, 5, GapEndMin, GapEndMin + 1} {
		h := chunk.Header{Kind: chunk.Content, Entries: 1, Records: 1, First: offset}
		part := Part{Step: uint64(step), Chunk: chunk.Append(nil, h, []chunk.Record{{Data: mq.NewContent("", "", nil, 0)}})}
		if err := s.Command(LogEntry{Term: 1, Index: part.Step + 1}, id, Import(nil, 1, part), &Effects{}); err != nil {
			t.Fatal(err)
		}
	}
	stats := s.Stream(id).Stats()
	if stats.MessagesFrom(0) != 4 || stats.Segments != 2 || stats.Next != GapEndMin+2 {
		t.Errorf("got %+v", stats)
	}
}
