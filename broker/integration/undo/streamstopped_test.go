package undo

import (
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/stream"
	"warren/internal/testwait"
	"warren/mq"
)

// deleteDestination deletes s while an undo appends to it, and returns the entry of that deletion.
func deleteDestination(t *testing.T, h *brokertest.StreamCluster) *trash.Entry {
	h.Nodes[0].Connect(t).MustChange(t, deleteS)
	h.SetCommitDelay(streamGroup, 0)
	brokertest.AdvanceTime(5 * time.Second)
	failOver(h)

	entries := h.Nodes[0].ListTrash(t)
	if len(entries) != 2 {
		t.Fatalf("the trash has %d entries, want 2", len(entries))
	}
	return entries[0]
}

// undoStopped undoes an entry in its present state.
func undoStopped(t *testing.T, h *brokertest.StreamCluster, id mq.TrashID, options trash.UndoOptions) error {
	e, err := h.Nodes[0].Trash().Find(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}

	if err := h.Nodes[0].StartUndo(t, e, options); err != nil {
		return err
	}
	_, err = h.Nodes[0].AwaitUndo(t, e)
	return err
}

func mustUndoStopped(t *testing.T, h *brokertest.StreamCluster, ids ...mq.TrashID) {
	t.Helper()
	for _, id := range ids {
		if err := undoStopped(t, h, id, trash.UndoOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStoppedJoinWaitsForItsDeletedDestination(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		old := redeclare(t, h)
		startSlowJoin(t, h, old)
		later := deleteDestination(t, h)

		wantStreamRefusal(t, undoStopped(t, h, old.ID, trash.UndoOptions{Force: true}), later.ID.String())
		mustUndoStopped(t, h, later.ID)

		h.Nodes[0].Connect(t).MustDeclare(t, declareStream("other"))
		wantStreamRefusal(t, undoStopped(t, h, old.ID, trash.UndoOptions{To: "other"}), "already in stream 's'")
		mustUndoStopped(t, h, old.ID)
		wantStream(t, h, 0, numbers(1000, 1001, 0, 100))
		wantOnlyLiveSegments(t, h)
	})
}

func TestJoinThatStopsAtItsFirstMessagesRepeatsNothing(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		old := redeclare(t, h)
		id := h.Nodes[0].View().Queue("/", "s").ID
		h.SetCommitDelay(streamGroup, 100*time.Millisecond)
		if err := h.Nodes[0].StartUndo(t, old, trash.UndoOptions{}); err != nil {
			t.Fatal(err)
		}

		testwait.For(t, "the first messages", func() bool { return h.Nodes[0].Shard(streamGroup).Streams().Stats(id).Next > 1 })
		h.Nodes[0].Shard(streamGroup).Streams().Inspect(old.Parts[0].Queue, func(st *stream.Stream) {
			if st.JoinedInto(old.ID) != id {
				t.Error("messages have arrived before their destination was recorded")
			}
		})
		later := deleteDestination(t, h)

		wantStreamRefusal(t, undoStopped(t, h, old.ID, trash.UndoOptions{}), later.ID.String())
		mustUndoStopped(t, h, later.ID, old.ID)
		wantStream(t, h, 0, numbers(1000, 1001, 0, 100))
	})
}

func TestDestinationOfAStoppedJoinIsNotAppendedToAThirdStream(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		old := redeclare(t, h)
		startSlowJoin(t, h, old)
		later := deleteDestination(t, h)

		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, declareStream("s"))
		h.AppendMessages(2000, 1, 10)
		wantStreamRefusal(t, undoStopped(t, h, later.ID, trash.UndoOptions{}), old.ID.String())

		s.MustChange(t, deleteS)
		mustUndoStopped(t, h, later.ID, old.ID, h.Nodes[0].ListTrash(t)[0].ID)
		wantStream(t, h, 0, numbers(1000, 1001, 0, 100, 2000, 2001))
	})
}

func TestErasingTheDestinationFreesAStoppedJoin(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		old := redeclare(t, h)
		startSlowJoin(t, h, old)
		if err := h.Nodes[0].Trash().Erase(t.Context(), []*trash.Entry{deleteDestination(t, h)}); err != nil {
			t.Fatal(err)
		}

		mustUndoStopped(t, h, old.ID)
		wantStream(t, h, 0, numbers(0, 100))
	})
}

func TestStoppedJoinOfTrimmedSegmentsRepeatsNothing(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		limitStream(h, "max-length-bytes", int64(35_000))
		appendSegments(h, 100, 2)
		brokertest.AdvanceTime(time.Second)
		h.Administer(clearPolicy)

		trimmed, id := h.Nodes[0].OnlyEntry(t, trash.PolicyDrop, 70), h.Nodes[0].View().Queue("/", "s").ID
		h.SetCommitDelay(streamGroup, 100*time.Millisecond)
		if err := h.Nodes[0].StartUndo(t, trimmed, trash.UndoOptions{}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the first messages", func() bool { return h.Nodes[0].Shard(streamGroup).Streams().Stats(id).Next > 130 })
		deletion := deleteDestination(t, h)

		h.Nodes[0].Connect(t).MustDeclare(t, declareStream("other"))
		wantStreamRefusal(t, undoStopped(t, h, trimmed.ID, trash.UndoOptions{To: "other"}), deletion.ID.String())
		wantStreamRefusal(t, undoStopped(t, h, deletion.ID, trash.UndoOptions{To: "other"}), trimmed.ID.String())

		mustUndoStopped(t, h, deletion.ID, trimmed.ID)
		wantStream(t, h, 90, numbers(90, 120, 0, 70))
	})
}
