package undo

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/broker/outbox/blocking"
	"warren/mq"
)

func giveWay(t *testing.T, n *brokertest.Node, bytesMax int64) {
	t.Helper()
	if _, err := n.Trash().GiveWay(t.Context(), trash.Goal{BytesMax: bytesMax}); err != nil {
		t.Error(err)
	}
}

func wantTrashOf(t *testing.T, h *brokertest.Cluster, queues ...string) {
	t.Helper()
	var got []string
	for _, e := range slices.Backward(h.Nodes[0].ListTrash(t)) {
		got = append(got, e.Name)
	}
	if !slices.Equal(got, queues) {
		t.Fatalf("the trash has entries of %q, want %q", got, queues)
	}
}

// removeInTurn purges and deletes queues alternately, each with ten messages. It returns the bytes of one.
func removeInTurn(t *testing.T, h *brokertest.Cluster, queues ...string) int64 {
	s := h.Nodes[0].Connect(t)
	for i, name := range queues {
		s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		s.PublishNumbers(t, name, 10)
		s.MustChange(t, []mq.Op{mq.QueuePurge{Name: name}, mq.QueueDelete{Name: name}}[i%2])
		brokertest.AdvanceTime(time.Second)
	}
	return h.Nodes[0].Trash().KeptBytes() / int64(len(queues))
}

func TestTheOldestEntriesGiveWayToAnyNode(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		queues := []string{"a", "b", "c", "d"}
		each := removeInTurn(t, h, queues...)

		for i := range queues {
			giveWay(t, h.Nodes[i%3], int64(len(queues)-i)*each-1)
			brokertest.AdvanceTime(time.Second)
			wantTrashOf(t, h, queues[i+1:]...)
		}
		wantNothingKept(t, h)
	})
}

func TestEarlierEntriesCanBeSpared(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		removeInTurn(t, h, "a", "b", "c", "d")
		goal := trash.Goal{SinceMs: h.Nodes[0].ListTrash(t)[1].AtMs}
		if _, err := h.Nodes[1].Trash().GiveWay(t.Context(), goal); err != nil {
			t.Fatal(err)
		}
		wantTrashOf(t, h, "a", "b")
	})
}

// purgeLarge puts a large entry into the trash.
func purgeLarge(t *testing.T, h *brokertest.Cluster, name string) {
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
	s.PublishAll(t, "", name, slices.Repeat([]string{strings.Repeat("x", 1<<20)}, trash.LargeBytes>>20)...)
	s.MustChange(t, mq.QueuePurge{Name: name})
	brokertest.AdvanceTime(time.Second)
}

func TestTheNewestLargeEntryGoesLast(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		purgeLarge(t, h, "large")
		largeBytes := h.Nodes[1].Trash().KeptBytes()
		removeInTurn(t, h, "a", "b")

		giveWay(t, h.Nodes[1], largeBytes)
		wantTrashOf(t, h, "large")
	})
}

func TestAnEntryThatCannotStayTakesNoOtherAlong(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		removeInTurn(t, h, "a", "b")
		purgeLarge(t, h, "large")

		giveWay(t, h.Nodes[1], trash.LargeBytes/2)
		wantTrashOf(t, h, "a", "b")
	})
}

func TestAnUndoSaysThatItLacksRoomBesideItsOriginals(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		bytes, n := removeInTurn(t, h, "a"), h.Nodes[0]
		n.Blocked.SetRoom(blocking.Room{CopyBytes: bytes * 3 / 2})

		plan, err := n.Trash().PlanUndo(t.Context(), n.ListTrash(t)[0], trash.UndoOptions{})
		if err != nil || len(plan.Notes) != 1 || !strings.Contains(plan.Notes[0], "the copy needs") {
			t.Errorf("plan = %+v, %v", plan, err)
		}
	})
}

func TestNodesWithEqualDisksEraseAndCountMessagesOnce(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		each := removeInTurn(t, h, "a", "b", "c", "d")

		var nodes sync.WaitGroup
		for _, n := range h.Nodes {
			nodes.Go(func() {
				giveWay(t, n, 2*each)
				giveWay(t, n, 2*each)
			})
		}
		nodes.Wait()

		wantTrashOf(t, h, "c", "d")
		counted := uint64(0)
		for _, n := range h.Nodes {
			counted += n.Trash().GaveWay()
		}
		if counted != 20 {
			t.Errorf("the nodes count %d messages, want 20", counted)
		}
	})
}

func TestAcknowledgedMessagesAndTheTrashGiveWayByAge(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 0, "x-keep-acknowledged", "1h")
		consume := func() {
			s.PublishNumbers(t, "q", 10)
			s.GetAll(t, "q")
			brokertest.AdvanceTime(time.Second)
		}
		consume()
		each := removeInTurn(t, h, "a") / 2
		consume()

		giveWay(t, h.Nodes[1], 2*each)
		wantTrashOf(t, h, "a")
		giveWay(t, h.Nodes[1], each)
		wantTrashOf(t, h)

		if r := h.Nodes[0].MustReplay(t, "q", trash.ReplayOptions{Since: time.UnixMilli(1)}); r.Messages != 10 {
			t.Errorf("%d acknowledged messages remain, want 10", r.Messages)
		}
	})
}

func TestAnEntryThatIsBeingUndoneDoesNotGiveWay(t *testing.T) {
	for name, op := range removals {
		t.Run(name, func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				s, bodies := fill(t, h, 10)
				s.MustChange(t, op)
				s.MustDeclare(t, mq.QueueDeclare{Name: "small", Durable: true, Args: brokertest.Args("x-max-length", int64(5), "x-overflow", "reject-publish")})

				n := h.Nodes[1]
				if err := n.StartUndo(t, n.ListTrash(t)[0], trash.UndoOptions{To: "small", Force: true}); err != nil {
					t.Fatal(err)
				}
				brokertest.AdvanceTime(time.Second)
				giveWay(t, n, 0)

				var got []string
				for range 3 {
					brokertest.AdvanceTime(10 * time.Second)
					got = append(got, s.GetAll(t, "small")...)
				}
				if !slices.Equal(got, bodies) {
					t.Errorf("%q have returned", got)
				}
			})
		})
	}
}

func TestSmallRecurringEntryGivesWayInItsTurn(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		removeInTurn(t, h, "a")
		s, _ := fill(t, h, 1, "x-delivery-limit", int64(0))
		s.MustSettle(t, mq.Fail, s.MustGet(t, "q"))
		brokertest.AdvanceTime(time.Second)

		giveWay(t, h.Nodes[0], h.Nodes[0].Trash().KeptBytes()-1)
		wantTrashOf(t, h, "q")
	})
}

func TestWhatJoinsAnEntryDuringItsUndoGivesWay(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 3, "x-delivery-limit", int64(0))
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(0)})
		giveUp := func() {
			s.MustSettle(t, mq.Fail, s.MustGet(t, "q"))
			brokertest.AdvanceTime(time.Second)
		}

		giveUp()
		if err := h.Nodes[0].StartUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeliveryLimit, 1), trash.UndoOptions{To: "full", Force: true}); err != nil {
			t.Fatal(err)
		}
		giveUp()
		giveUp()

		giveWay(t, h.Nodes[0], 0)
		h.Nodes[0].OnlyEntry(t, trash.DeliveryLimit, 1)
	})
}
