package change

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/mq"
)

func TestLowerLengthLimitDropsToTheTrash(t *testing.T) {
	for _, wasDurable := range []bool{true, false} {
		brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: wasDurable})
			all := s.PublishNumbers(t, "q", 10)
			if err := h.Nodes[1].ChangeQueue(t, mq.QueueChange{Durable: true, Set: brokertest.Args("x-max-length", int64(3))}); err != nil {
				t.Fatal(err)
			}
			settle()

			h.Nodes[1].UnsetArgs(t, "x-max-length")
			h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.ChangeDrop, 7), trash.UndoOptions{})
			wantQueue(t, s, all...)
		})
	}
}

func TestLowerDeliveryLimitDropsToTheTrash(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h, "x-delivery-limit", int32(10))
		s.PublishAll(t, "", "q", "failed", "fresh")
		for range 3 {
			s.MustSettle(t, mq.Fail, s.AwaitGet(t))
			settle()
		}

		h.Nodes[1].SetArgs(t, "x-delivery-limit", int64(1))
		settle()
		h.Nodes[0].OnlyEntry(t, trash.ChangeDrop, 1)
		wantQueue(t, s, "fresh")
	})
}

func TestHeldMessageOverALowerDeliveryLimitIsKeptWhenItReturns(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h, "x-delivery-limit", int32(10))
		s.PublishAll(t, "", "q", "failed")
		for range 3 {
			s.MustSettle(t, mq.Fail, s.AwaitGet(t))
			settle()
		}

		held := s.AwaitGet(t)
		h.Nodes[1].SetArgs(t, "x-delivery-limit", int64(1))
		s.MustSettle(t, mq.Fail, held)
		settle()
		h.Nodes[0].OnlyEntry(t, trash.ChangeDrop, 1)
	})
}

func TestNewLeaderKeepsTheDeadLettersThatAFullQueueNeverTakes(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(2)})
		const n = 2000 // more than may wait without a limit of time
		s.PublishNumbers(t, "q", n)
		h.Nodes[1].SetArgs(t, "x-max-length", int64(1))
		settle()

		h.SetLeader(h.GroupOf("q"), h.Nodes[2])
		brokertest.AdvanceTime(3 * time.Minute)
		left := h.Nodes[2].State(t, h.GroupOf("q")).Queue(h.Nodes[0].View().Queue("/", "q").ID).Count()
		h.Nodes[0].OnlyEntry(t, trash.ChangeDrop, n-2-uint64(left))
	})
}

func TestChangesOfManyQueuesKeepTheirEntries(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		const queues = 100
		s := h.Nodes[0].Connect(t)
		for i := range queues {
			name := fmt.Sprint("q", i)
			s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
			for _, limit := range []int64{2, 1} {
				change := mq.QueueChange{Name: name, Set: brokertest.Args("x-max-length", limit)}
				if _, err := h.Nodes[0].Operator().ChangeQueue(t.Context(), "/", change); err != nil {
					t.Fatal(err)
				}
			}
		}

		if n := h.Nodes[0].View().TrashLen(); n != queues {
			t.Errorf("the metadata have %d entries, want one for each of %d queues", n, queues)
		}
	})
}

func TestUndoRestoresFormerDeclarations(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h)
		s.PublishAll(t, "", "q", "a")
		h.Nodes[1].SetArgs(t, "x-max-length", int64(5))
		s.MustChange(t, mq.QueueDelete{Name: "q"})
		settle()

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 1), trash.UndoOptions{})
		s.MustChange(t, durable(), durable("x-max-length", int32(5)))
	})
}
