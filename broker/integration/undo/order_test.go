package undo

import (
	"slices"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/mq"
)

func TestUndoneMessagesComeBeforeNewerOnes(t *testing.T) {
	kinds := map[string][]any{"plain": nil, "quorum": {"x-queue-type", "quorum"}, "priorities": {"x-max-priority", int64(255)}, "keyed": {"x-group-header", "key"}}
	for name, args := range kinds {
		for _, failsOver := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
					s, undone := fill(t, h, 3000, args...)
					s.MustChange(t, deleteQ, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(args...)})
					s.PublishAll(t, "", "q", "newer")

					h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 3000), trash.UndoOptions{})
					s.PublishAll(t, "", "q", "newest")
					if failsOver {
						restoreReplicas(h, h.GroupOf("q"))
						brokertest.AdvanceTime(time.Second)
					}
					wantQueue(t, s, "q", slices.Concat(undone, []string{"newer", "newest"}))
				})
			})
		}
	}
}
