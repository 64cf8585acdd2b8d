package undo

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// removals are the requests that remove all messages of q.
var removals = map[string]mq.Op{
	"purge":                purge,
	"deletion":             deleteQ,
	"conditional deletion": mq.QueueDelete{Name: "q", IfUnused: true},
}

func forEachRemoval(t *testing.T, test func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client, op mq.Op)) {
	for name, op := range removals {
		t.Run(name, func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				s, _ := fill(t, h, 10)
				test(t, h, s, op)
			})
		})
	}
}

func TestEntryNamesItsAuthor(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client, op mq.Op) {
		if _, err := s.Change(mq.By(t.Context(), mq.Author{User: "guest"}), op); err != nil {
			t.Fatal(err)
		}

		entries := h.Nodes[1].ListTrash(t)
		if len(entries) != 1 || entries[0].Author != "guest" || entries[0].Name != "q" || entries[0].BodyBytes != 10 {
			t.Errorf("the trash has %+v", entries)
		}
	})
}

func TestPermanentRemovalKeepsNothing(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client, op mq.Op) {
		if _, err := s.Change(mq.WithDisposal(t.Context(), mq.Disposal{Permanent: true}), op); err != nil {
			t.Fatal(err)
		}

		if n := len(h.Nodes[1].ListTrash(t)); n != 0 {
			t.Errorf("the trash has %d entries", n)
		}
		wantNothingKept(t, h)
	})
}

func TestErasedEntryCannotBeUndone(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client, op mq.Op) {
		s.MustChange(t, op)
		n := h.Nodes[1]
		entries := n.ListTrash(t)
		if err := n.Trash().Erase(t.Context(), entries); err != nil {
			t.Fatal(err)
		}

		_, err := n.Trash().Find(t.Context(), entries[0].ID)
		brokertest.WantCode(t, err, mq.NotFound, "the trash has no entry")
		wantNothingKept(t, h)
	})
}

func TestEntriesEndWithTheRetention(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client, op mq.Op) {
		h.Administer(meta.SetTrashRetention(time.Minute.Milliseconds()))
		s.MustChange(t, op)

		brokertest.AdvanceTime(55 * time.Second)
		if n := len(h.Nodes[1].ListTrash(t)); n != 1 {
			t.Fatalf("the trash has %d entries before their time has ended", n)
		}
		brokertest.AdvanceTime(5 * time.Second)
		wantNothingKept(t, h)
	})
}

func TestRetentionOfZeroErasesAtOnce(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client, op mq.Op) {
		s.MustChange(t, op)
		for _, d := range []time.Duration{0, time.Hour} {
			if err := h.Nodes[1].Trash().SetRetention(t.Context(), d); err != nil {
				t.Fatal(err)
			}
		}
		wantNothingKept(t, h)
	})
}

func TestUpgradedClusterHasTheTrash(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		h.MustPropose(t, meta.SettingDelete{Name: meta.TrashRetentionSetting}) // old data has no retention
		s, _ := fill(t, h, 10)
		s.MustChange(t, deleteQ)
		h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 10)
	})
}

func TestPermanentDeletionOfAVHostErasesItsOlderEntries(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		fillVHost(t, h)
		h.Nodes[0].ConnectAs(t, "ann", "v").MustChange(t, deleteQ)
		h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 10)

		ctx := mq.WithDisposal(t.Context(), mq.Disposal{Permanent: true})
		if _, err := h.Nodes[0].Operator().Administer(ctx, meta.VHostDelete{Name: "v"}); err != nil {
			t.Fatal(err)
		}
		wantNothingKept(t, h)
	})
}

func TestClearedPolicyHasErasedAcknowledgedMessages(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		keep := brokertest.PolicyOf("q", "keep-acknowledged", "1h")
		h.Administer(keep)
		s, _ := fill(t, h, 2)
		s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
		brokertest.AdvanceTime(100 * time.Millisecond)

		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		h.Administer(keep)
		s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
		brokertest.AdvanceTime(100 * time.Millisecond)

		h.Nodes[0].MustReplay(t, "q", trash.ReplayOptions{})
		wantQueue(t, s, "q", []string{"1"})
	})
}

func TestRetentionOfZeroStopsAWaitingUndo(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 5)
		s.MustChange(t, purge)
		h.Administer(brokertest.PolicyOf("q", "max-length", int64(0), "overflow", "reject-publish"))

		n := h.Nodes[0]
		if err := n.StartUndo(t, n.OnlyEntry(t, trash.Purge, 5), trash.UndoOptions{Force: true}); err != nil {
			t.Fatal(err)
		}
		if err := n.Trash().SetRetention(t.Context(), 0); err != nil {
			t.Fatal(err)
		}

		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		wantNothingKept(t, h)
		wantQueue(t, s, "q", nil)
	})
}

func TestPurgesOfTinyMessagesSpareOneOfALargeMessage(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 0)
		s.PublishAll(t, "", "q", strings.Repeat("x", 10_000))
		s.MustChange(t, purge)

		for range 70 {
			s.PublishNumbers(t, "q", 3)
			s.MustChange(t, purge)
		}

		if !slices.ContainsFunc(h.Nodes[0].ListTrash(t), func(e *trash.Entry) bool { return e.Messages == 1 }) {
			t.Error("the large message is erased")
		}
	})
}
