package undo

import (
	"sync"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
)

// limitStream sets the policy p for the stream s, and waits for retention.
func limitStream(h *brokertest.StreamCluster, definition ...any) {
	h.Administer(brokertest.PolicyOf("s", definition...))
	brokertest.AdvanceTime(time.Second)
}

var clearPolicy = meta.PolicyClear{VHost: "/", Name: "p"}

func TestTrimmedSegmentsReturnToTheirOffsets(t *testing.T) {
	for name, c := range map[string]struct {
		policy  []any
		trimmed uint64
	}{
		"size": {[]any{"max-length-bytes", int64(35_000)}, 70},
		"age":  {[]any{"max-age", "1s"}, 90},
	} {
		t.Run(name, func(t *testing.T) {
			withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
				brokertest.AdvanceTime(2 * time.Second)
				limitStream(h, c.policy...)
				failOver(h)
				wantStream(t, h, c.trimmed, numbers(c.trimmed, 100))
				if sizes := h.Nodes[0].Shard(streamGroup).AppendSizes(nil); sizes[0].Bytes > 35_000 {
					t.Errorf("the stream counts %d bytes", sizes[0].Bytes)
				}

				e := h.Nodes[0].OnlyEntry(t, trash.PolicyDrop, c.trimmed)
				wantStreamRefusal(t, h.Nodes[0].StartUndo(t, e, trash.UndoOptions{}), "would drop")
				h.Administer(clearPolicy)
				h.Nodes[2].MustUndo(t, e, trash.UndoOptions{})
				wantStream(t, h, 0, numbers(0, 100))
				wantOnlyLiveSegments(t, h)
			})
		})
	}
}

func TestTrimmedSegmentsAreAppendedOnceRetentionHasDroppedTheirSuccessors(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		limitStream(h, "max-length-bytes", int64(35_000))
		h.SetLeader(streamGroup, h.Nodes[1])
		appendSegments(h, 100, 2)
		brokertest.AdvanceTime(time.Second)
		h.Administer(clearPolicy)

		e := h.Nodes[0].OnlyEntry(t, trash.PolicyDrop, 70)
		if plan, err := h.Nodes[0].Trash().PlanUndo(t.Context(), e, trash.UndoOptions{}); err != nil || len(plan.Notes) != 1 {
			t.Fatalf("the plan does not mention the new offsets: %+v, %v", plan, err)
		}
		h.Nodes[0].MustUndo(t, e, trash.UndoOptions{})
		wantStream(t, h, 90, numbers(90, 120, 0, 70))
		wantOnlyLiveSegments(t, h)
	})
}

func TestLaterTrimIsUndoneFirst(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		limitStream(h, "max-length-bytes", int64(65_000))
		limitStream(h, "max-length-bytes", int64(35_000))
		h.Administer(clearPolicy)

		entries := h.Nodes[0].ListTrash(t)
		wantStreamRefusal(t, h.Nodes[0].StartUndo(t, entries[1], trash.UndoOptions{}), entries[0].ID.String())
		for _, e := range entries {
			h.Nodes[0].MustUndo(t, e, trash.UndoOptions{})
		}
		wantStream(t, h, 0, numbers(0, 100))
	})
}

func TestPolicyThatTrimsNothingAtOnceKeepsNothingLater(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		limitStream(h, "max-length-bytes", int64(105_000))
		failOver(h)
		appendSegments(h, 100, 2)

		wantOnlyLiveSegments(t, h)
		wantStream(t, h, 20, numbers(20, 120))
	})
}

func TestTrimmedSegmentsOutliveTheDeletionOfTheirStream(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		limitStream(h, "max-length-bytes", int64(35_000))
		h.Administer(clearPolicy)
		h.Nodes[0].Connect(t).MustChange(t, deleteS)

		for range 2 {
			h.Nodes[0].MustUndo(t, h.Nodes[0].ListTrash(t)[0], trash.UndoOptions{})
		}
		wantStream(t, h, 0, numbers(0, 100))
	})
}

func TestErasedSegmentsLeaveNoFile(t *testing.T) {
	for name, erase := range map[string]func(*testing.T, *brokertest.Node) error{
		"erased": func(t *testing.T, n *brokertest.Node) error { return n.Trash().Erase(t.Context(), n.ListTrash(t)) },
		"expired": func(t *testing.T, n *brokertest.Node) error {
			return n.Trash().SetRetention(t.Context(), 3*time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
				limitStream(h, "max-length-bytes", int64(35_000))
				if err := erase(t, h.Nodes[1]); err != nil {
					t.Fatal(err)
				}
				wantOnlyLiveSegments(t, h)
			})
		})
	}
}

func TestPermanentPolicyKeepsNoSegment(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.MustPropose(t, brokertest.PolicyOf("s", "max-length-bytes", int64(35_000)), meta.Unrecoverable{Count: 1})
		wantOnlyLiveSegments(t, h)
		wantStream(t, h, 70, numbers(70, 100))
	})
}

func TestKeptSegmentsGiveWayOldestFirst(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		limitStream(h, "max-length-bytes", int64(35_000))
		h.Nodes[0].Connect(t).MustChange(t, deleteS)

		giveWay := func(bytesMax int64, wantTotal uint64) {
			t.Helper()
			var nodes sync.WaitGroup
			for _, n := range h.Nodes {
				nodes.Go(func() { _, _ = n.Trash().GiveWay(t.Context(), trash.Goal{BytesMax: bytesMax}) }) // the counts show a failure
			}
			nodes.Wait()

			var total uint64
			for _, n := range h.Nodes {
				total += n.Trash().GaveWay()
			}
			if total != wantTotal {
				t.Fatalf("%d messages have given way, want %d", total, wantTotal)
			}
		}

		if bytes := h.Nodes[1].Trash().KeptBytes(); bytes < 100_000 {
			t.Fatalf("only %d bytes are erasable", bytes)
		}
		giveWay(50_000, 70)
		h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 30)
		giveWay(0, 100)
		wantOnlyLiveSegments(t, h)
	})
}
