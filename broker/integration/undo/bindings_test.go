package undo

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/mq"
)

var deleteX = mq.ExchangeDelete{Name: "x"}

func bindToFanout(t *testing.T, h *brokertest.Cluster) *brokertest.Client {
	s, _ := fill(t, h, 0)
	s.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: "fanout", Durable: true})
	s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "x"})
	return s
}

func TestBindingReturnsInAnyOrderOfDeletionsAndUndos(t *testing.T) {
	for _, deletesQueueFirst := range []bool{false, true} {
		for _, undoesOldestFirst := range []bool{false, true} {
			t.Run(fmt.Sprint(deletesQueueFirst, undoesOldestFirst), func(t *testing.T) {
				brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
					s := bindToFanout(t, h)
					deletions := []mq.Op{deleteX, deleteQ}
					if deletesQueueFirst {
						slices.Reverse(deletions)
					}
					for _, deletion := range deletions {
						s.MustChange(t, deletion)
						brokertest.AdvanceTime(time.Second)
					}

					entries := h.Nodes[0].ListTrash(t)
					if undoesOldestFirst {
						slices.Reverse(entries)
					}
					for _, e := range entries {
						latest, err := h.Nodes[0].Trash().Find(t.Context(), e.ID)
						if err != nil {
							t.Fatal(err)
						}
						h.Nodes[0].MustUndo(t, latest, trash.UndoOptions{})
					}

					s.PublishAll(t, "x", "", "routed")
					wantQueue(t, s, "q", []string{"routed"})
				})
			})
		}
	}
}

func TestUndoRefusesAnExchangeThatHasAnotherTypeNow(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, n := bindToFanout(t, h), h.Nodes[0]
		s.MustChange(t, deleteX)
		s.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: "direct", Durable: true})

		e := n.OnlyEntry(t, trash.DeletedExchange, 0)
		brokertest.WantCode(t, n.StartUndo(t, e, trash.UndoOptions{}), mq.PreconditionFailed, "had the type fanout")
		n.MustUndo(t, e, trash.UndoOptions{Force: true})
	})
}
