package undo

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

var purge = mq.QueuePurge{Name: "q"}

func TestPurgedMessagesReturnOnceAndInOrder(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 10_000)
		s.MustChange(t, purge)
		s.PublishAll(t, "", "q", "later")

		h.Nodes[2].MustUndo(t, h.Nodes[1].OnlyEntry(t, trash.Purge, 10_000), trash.UndoOptions{})

		wantQueue(t, s, "q", slices.Concat(want, []string{"later"}))
		wantNothingKept(t, h)
	})
}

func TestClientsDoNotSeeKeptMessages(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 0, "x-max-length-bytes", int32(2_000_000), "x-overflow", "reject-publish")
		s.PublishBacklog(t, "q", 9000)
		s.MustChange(t, purge)
		h.AwaitPageOut(t)
		restoreReplicas(h, h.GroupOf("q"))

		s.WantReady(t, "q", 0)
		if n := len(h.Nodes[0].BrowseAll(t, "q", browse.Query{Count: 100})); n != 0 {
			t.Errorf("browsing shows %d messages", n)
		}
		if n := len(h.Nodes[0].ReadBackup(t, h.Nodes[0].MustCapture(t), "q")); n != 0 {
			t.Errorf("a backup has %d messages", n)
		}
		if sizes := h.Nodes[0].QueueSizes(); len(sizes) != 0 {
			t.Errorf("the quotas count %+v", sizes)
		}

		s.PublishBacklog(t, "q", 9000)
		s.WantReady(t, "q", 9000)
	})
}

func TestUndoSurvivesFailuresOfLeadersAndProposals(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				const n = 6000
				s, want := fill(t, h, n)
				s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
				if g := h.GroupOf("q"); h.GroupOf("other") == g && seed%2 == 0 {
					if err := h.RelocateQueue(t, h.Nodes[0], "other", 3-g); err != nil {
						t.Fatal(err)
					}
				}
				s.MustChange(t, purge)

				e := h.Nodes[0].OnlyEntry(t, trash.Purge, n)
				brokertest.FailRandomProposals(h, seed)
				h.SetCommitDelay(1, time.Millisecond)
				h.SetCommitDelay(2, time.Millisecond)
				if err := h.Nodes[0].StartUndo(t, e, trash.UndoOptions{To: "other"}); err != nil {
					t.Fatal(err)
				}
				for i := range 8 {
					brokertest.AdvanceTime(time.Duration(3+seed) * time.Millisecond)
					h.SetLeader(mq.GroupID(1+i%2), h.Nodes[i%3])
				}
				if _, err := h.Nodes[0].AwaitUndo(t, e); err != nil {
					t.Fatal(err)
				}

				wantQueue(t, s, "other", want)
				wantNothingKept(t, h)
			})
		})
	}
}

func TestUndoContinuesFromASnapshot(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 9000)
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.RejectPublishArgs(100)})
		s.MustChange(t, purge)

		e := h.Nodes[0].OnlyEntry(t, trash.Purge, 9000)
		if err := h.Nodes[0].StartUndo(t, e, trash.UndoOptions{To: "other", Force: true}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "a full destination", func() bool { return s.ReadyCount(t, "other") == 100 })
		restoreReplicas(h, h.GroupOf("q"))

		if got := s.GetUntilIdle(t, "other"); !slices.Equal(got, want) {
			t.Fatalf("got %d messages, want %d in their order", len(got), len(want))
		}
		wantNothingKept(t, h)
	})
}

func TestKeptMessagesMoveWithTheirQueue(t *testing.T) {
	for _, later := range [][]string{nil, {"later"}} {
		brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
			s, want := fill(t, h, 3000)
			s.MustChange(t, purge)
			s.PublishAll(t, "", "q", later...)

			for range 2 {
				if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-h.GroupOf("q")); err != nil {
					t.Fatal(err)
				}
				s.WantReady(t, "q", uint32(len(later)))
			}
			h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.Purge, 3000), trash.UndoOptions{})

			wantQueue(t, s, "q", slices.Concat(want, later))
			wantNothingKept(t, h)
		})
	}
}

func TestRestOfAnUndoStaysKeptIfItsDestinationIsDeleted(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 500)
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.RejectPublishArgs(100)})
		s.MustChange(t, purge)

		e := h.Nodes[0].OnlyEntry(t, trash.Purge, 500)
		if err := h.Nodes[0].StartUndo(t, e, trash.UndoOptions{To: "other", Force: true}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "a full destination", func() bool { return s.ReadyCount(t, "other") == 100 })
		if _, err := s.Change(mq.WithDisposal(t.Context(), mq.Disposal{Permanent: true}), mq.QueueDelete{Name: "other"}); err != nil {
			t.Fatal(err)
		}

		remaining, err := h.Nodes[0].AwaitUndo(t, e)
		brokertest.WantCode(t, err, mq.PreconditionFailed, "the undo has stopped")
		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.Purge, remaining), trash.UndoOptions{})
		wantQueue(t, s, "q", want[100:])
	})
}

func TestOnlyMessagesThatWereDeliveredReturnAsRedelivered(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 3)
		s.MustSettle(t, mq.Requeue, s.MustGet(t, "q"))
		s.MustChange(t, purge)
		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.Purge, 3), trash.UndoOptions{})

		for i, want := range []bool{true, false, false} {
			if d := s.MustGet(t, "q"); d.Redelivered != want {
				t.Errorf("message %d has redelivered=%v", i, d.Redelivered)
			}
		}
	})
}

func TestDeletedMessagesOfOneOrderShareAnEntry(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 1000)
		brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "q", move.Order{Delete: true, By: "ann"}), move.Done, 1000, 0)

		e := h.Nodes[0].OnlyEntry(t, trash.DeletedMessages, 1000)
		if e.Author != "ann" {
			t.Errorf("the author is %q", e.Author)
		}
		h.Nodes[0].MustUndo(t, e, trash.UndoOptions{})
		wantQueue(t, s, "q", want)
	})
}

func TestUndoIsRefusedIfMessagesWouldBeDroppedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		policy []any
		text   string
	}{
		"length":  {[]any{"max-length", int64(5)}, "max-length 5 of queue 'q' would drop 5 of 10"},
		"bytes":   {[]any{"max-length-bytes", int64(5)}, "max-length-bytes 5"},
		"refusal": {[]any{"max-length", int64(5), "overflow", "reject-publish"}, "would refuse 5"},
		"TTL":     {[]any{"message-ttl", int64(60_000)}, "message TTL of 1m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				s, want := fill(t, h, 10)
				s.MustChange(t, purge)
				h.Administer(brokertest.PolicyOf("q", c.policy...))

				err := h.Nodes[0].StartUndo(t, h.Nodes[0].OnlyEntry(t, trash.Purge, 10), trash.UndoOptions{})
				brokertest.WantCode(t, err, mq.PreconditionFailed, c.text)
				s.WantReady(t, "q", 0)

				h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
				h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.Purge, 10), trash.UndoOptions{})
				wantQueue(t, s, "q", want)
			})
		})
	}
}

func TestMessagesThatOutlivedTheirTTLReturnOnlyByForce(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 10, "x-message-ttl", int32(60_000))
		s.MustChange(t, purge)
		e := h.Nodes[0].OnlyEntry(t, trash.Purge, 10)
		if _, err := h.Nodes[0].Trash().PlanUndo(t.Context(), e, trash.UndoOptions{}); err != nil {
			t.Fatalf("within the TTL: %v", err)
		}

		brokertest.AdvanceTime(2 * time.Minute)
		brokertest.WantCode(t, h.Nodes[0].StartUndo(t, e, trash.UndoOptions{}), mq.PreconditionFailed, "outlived their TTL")
		h.Nodes[0].MustUndo(t, e, trash.UndoOptions{Force: true})
		wantQueue(t, s, "q", want)
	})
}

func TestSmallPurgesDoNotPushOutALargeOne(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 100)
		for range 200 {
			s.MustChange(t, purge)
			s.PublishAll(t, "", "q", "small")
		}

		entries := h.Nodes[0].ListTrash(t)
		if len(entries) > 100 || !slices.ContainsFunc(entries, func(e *trash.Entry) bool { return e.Messages == 100 }) {
			t.Errorf("the trash has %d entries, and should have the large one among a few", len(entries))
		}
	})
}
