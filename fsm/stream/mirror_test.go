package stream

import (
	"testing"

	"warren/mq"
	"warren/mq/chunk"
)

func TestStagedChunksAppearOnlyAtTheirCommit(t *testing.T) {
	const id = 7
	s, at := New(), LogEntry{Term: 1}
	stage := func(offset uint64) {
		at.Index++
		h := chunk.Header{Kind: chunk.Content, Entries: 1, Records: 1, First: offset}
		c := chunk.Append(nil, h, []chunk.Record{{Data: mq.NewContent("", "", nil, 0)}})
		if err := s.Command(at, id, append(BeginStageCommand(nil), c...), &Effects{}); err != nil {
			t.Fatal(err)
		}
	}
	commit := func() { s.CommitStaged(id, &Effects{}) }
	for _, step := range []struct {
		name        string
		do          func()
		first, next uint64
		files       int
	}{
		{"first chunk", func() { stage(5) }, 0, 0, 1},
		{"adoption", commit, 5, 6, 1},
		{"next chunks", func() { stage(6); stage(7) }, 5, 6, 2},
		{"copy", commit, 5, 8, 1},
		{"rollback", func() { stage(8); s.DropStaged(id, &Effects{}); commit() }, 5, 8, 1},
		{"gap", func() { stage(8); stage(20) }, 5, 8, 2},
		{"replacement", commit, 20, 21, 1},
	} {
		step.do()
		if stats := s.Stream(id).Stats(); stats.First != step.first || stats.Next != step.next || s.fileCount != step.files {
			t.Fatalf("%s: %+v in %d files", step.name, stats, s.fileCount)
		}
		restored, err := Restore(s.AppendTo(nil))
		if err != nil || restored.Digest() != s.Digest() {
			t.Fatalf("%s: the snapshot differs: %v", step.name, err)
		}
		s = restored
	}
}
