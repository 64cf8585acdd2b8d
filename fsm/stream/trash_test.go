package stream

import (
	"bytes"
	"testing"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

const keptEntry = 77

// groupWithSet returns a stream with five segments of one message each, of which the first three are kept.
func groupWithSet(t *testing.T) *testGroup {
	g := newTestGroup(t)
	g.apply(Configure(Config{SegmentBytes: 1}))
	for range 5 {
		g.apply(publishCommand("", 10, 0))
	}

	g.apply(TrimToTrash(3, 10, &queue.Trashing{Entry: keptEntry, Cause: queue.ByPolicy, Author: "ann", Policy: "p"}))
	return g
}

func TestKeptSetCommands(t *testing.T) {
	for name, c := range map[string]struct {
		commands    []mq.Content
		first       uint64
		sets, files int
	}{
		"kept":                     {nil, 3, 1, 5},
		"second trim for a change": {[]mq.Content{TrimToTrash(4, 10, &queue.Trashing{Entry: 78})}, 3, 1, 5},
		"undone":                   {[]mq.Content{Undo(keptEntry, 1), Undo(keptEntry, 1)}, 0, 0, 5},
		"trim behind the undo":     {[]mq.Content{Undo(keptEntry, 1), TrimObserved(3, 4)}, 0, 0, 5},
		"repeat behind the undo":   {[]mq.Content{Undo(keptEntry, 1), TrimToTrash(3, 10, &queue.Trashing{Entry: keptEntry})}, 0, 0, 5},
		"no longer adjoins":        {[]mq.Content{TrimObserved(3, 4), Undo(keptEntry, 1)}, 4, 1, 4},
		"erased":                   {[]mq.Content{Erase(keptEntry, true)}, 3, 0, 2},
		"spared":                   {[]mq.Content{Undo(keptEntry, 2), Erase(keptEntry, true)}, 3, 1, 5},
		"not spared":               {[]mq.Content{Undo(keptEntry, 2), Erase(keptEntry, false)}, 3, 0, 2},
		"partly joined":            {[]mq.Content{Undo(keptEntry, 2), SetJoined(keptEntry, Join{2, 2})}, 3, 1, 5},
		"joined":                   {[]mq.Content{Undo(keptEntry, 2), SetJoined(keptEntry, Join{2, 3})}, 3, 0, 2},
		"joined another stream":    {[]mq.Content{Undo(keptEntry, 2), SetJoined(keptEntry, Join{9, 3})}, 3, 1, 5},
		"joined after the stop":    {[]mq.Content{Undo(keptEntry, 2), StopJoin(keptEntry, 2), SetJoined(keptEntry, Join{2, 3})}, 3, 1, 5},
	} {
		t.Run(name, func(t *testing.T) {
			g := groupWithSet(t)
			st := g.apply(c.commands...)
			if st.Stats().First != c.first || len(st.KeptSets()) != c.sets || g.fileCount != c.files || len(g.fx.Removed) != 5-c.files {
				t.Errorf("%+v with %d sets in %d files, after %d removals", st.Stats(), len(st.KeptSets()), g.fileCount, len(g.fx.Removed))
			}
			if st.Stats().Bytes != bytesOf(st.Segments()) {
				t.Errorf("the stream counts %d bytes, and has %d", st.Stats().Bytes, bytesOf(st.Segments()))
			}

			restored, err := Restore(g.AppendTo(nil))
			if err != nil || restored.Digest() != g.Digest() || restored.fileCount != g.fileCount || !bytes.Equal(restored.AppendTo(nil), g.AppendTo(nil)) {
				t.Errorf("the snapshot differs: %v", err)
			}
		})
	}
}

func TestSetThatWasPartlyAppendedToItsStreamIsNotPutInFront(t *testing.T) {
	g := groupWithSet(t)
	g.apply(TrimToTrash(4, 11, &queue.Trashing{Entry: 78}), Undo(keptEntry, 1), SetJoined(keptEntry, Join{1, 1}), StopJoin(keptEntry, 1))

	st := g.apply(Undo(78, 1), Undo(keptEntry, 1))
	if set := st.KeptSet(keptEntry); set == nil || !set.IsJoining || set.Join.Next != 1 {
		t.Errorf("the stream begins at %d, and its set is %+v", st.Stats().First, set)
	}
}

func TestDigestCoversTheTrash(t *testing.T) {
	g := groupWithSet(t)
	for i, command := range []mq.Content{
		TrimToTrash(0, 11, &queue.Trashing{Entry: 78}), Undo(keptEntry, 2), SetJoined(keptEntry, Join{2, 1}),
		StopJoin(keptEntry, 2), DeletionJoined(5, Join{2, 4}), Erase(keptEntry, false),
	} {
		before := g.Digest()
		if g.apply(command); g.Digest() == before {
			t.Errorf("command %d has left the digest unchanged", i)
		}
	}
}

func TestDeletionRemovesKeptFiles(t *testing.T) {
	g := groupWithSet(t)
	if g.Delete(1, &g.fx); len(g.fx.Removed) != 5 || g.fileCount != 0 {
		t.Errorf("%d files were removed, and %d remain", len(g.fx.Removed), g.fileCount)
	}
}

func TestOlderSnapshotsRestoreTheSameState(t *testing.T) {
	g := sampleGroup(t)
	for _, version := range []byte{1, versionGaps} {
		older := fields.AppendUint([]byte{version}, uint64(len(g.sortedStreams)))
		for _, st := range g.sortedStreams {
			older = fields.Encode(older, st.layout)
			if version == versionGaps {
				older = fields.Encode(older, st.gapsLayout)
			}
		}

		restored, err := Restore(older)
		if err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		if restored.Digest() != g.Digest() || !bytes.Equal(restored.AppendTo(nil), g.AppendTo(nil)) {
			t.Errorf("version %d restores another state", version)
		}
	}
}

// stageLacking stages up to n of the chunks that a standby lacks of groupWithSet's stream, and reports whether that is all.
func stageLacking(standby *testGroup, primary *Stream, n int) (isComplete bool) {
	for ; ; n-- {
		from, lacking := standby.Lacks(1, primary.MirrorCommand())
		if !lacking || n == 0 {
			return !lacking
		}

		h := chunk.Header{Kind: chunk.Content, Entries: 1, Records: 1, First: max(from, primary.Stats().First)}
		standby.apply(chunk.Append(BeginStageCommand(nil), h, []chunk.Record{{Data: mq.NewContent("", "", nil, 0)}}))
	}
}

func TestStandbyCopiesAStreamAgainAfterAnUndo(t *testing.T) {
	for name, c := range map[string]struct{ commits, stagesMore bool }{
		"committed":    {true, false},
		"staged":       {false, false},
		"both of them": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			primary, standby := groupWithSet(t), newTestGroup(t)
			stageLacking(standby, primary.Stream(1), 10)
			if c.commits {
				standby.apply(primary.Stream(1).MirrorCommand())
			}
			if c.stagesMore {
				stageLacking(standby, primary.apply(publishCommand("", 10, 0)), 10)
			}

			undone := primary.apply(Undo(keptEntry, 1))
			if !stageLacking(standby, undone, 10) {
				t.Fatal("the standby still lacks chunks")
			}
			if got := standby.apply(undone.MirrorCommand()).Stats(); got.First != 0 || got.Next != undone.Stats().Next {
				t.Errorf("the standby has %+v", got)
			}
		})
	}
}

func TestPromotionKeepsAStreamWhoseSecondCopyIsIncomplete(t *testing.T) {
	primary, standby := groupWithSet(t), newTestGroup(t)
	stageLacking(standby, primary.Stream(1), 10)
	standby.apply(primary.Stream(1).MirrorCommand())
	stageLacking(standby, primary.apply(Undo(keptEntry, 1)), 2)

	standby.CommitStaged(1, &standby.fx)
	if got := standby.Stream(1).Stats(); got.First != 3 || got.Next != 5 {
		t.Errorf("the standby has %+v", got)
	}
}

func TestFormerPrimaryErasesItsSets(t *testing.T) {
	g := groupWithSet(t)
	if st := g.apply(g.Stream(1).MirrorCommand()); len(st.KeptSets()) > 0 || len(g.fx.Removed) != 3 {
		t.Errorf("%d sets remain, and %d files were removed", len(st.KeptSets()), len(g.fx.Removed))
	}
}
