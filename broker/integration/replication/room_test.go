package replication

import (
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/outbox/blocking"
	"warren/fsm/queue"
	"warren/mq"
)

// withQueueToMove runs a test with a queue in group 1, whose copy needs so many bytes.
func withQueueToMove(t *testing.T, test func(t *testing.T, h *brokertest.Cluster, bytes int64)) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.AwaitLeaders(t)
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		test(t, h, h.Nodes[0].Shard(1).CopyBytes(h.Nodes[0].View().Queue("/", "q").ID, 0))
	})
}

func setRoom(n *brokertest.Node, bytes int64) {
	n.Blocked.SetRoom(blocking.Room{CopyBytes: bytes})
	brokertest.AdvanceTime(100 * time.Millisecond)
}

func wantNoRoom(t *testing.T, h *brokertest.Cluster, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "the copy needs") || h.GroupOf("q") != 1 {
		t.Fatalf("the queue is in group %d after: %v", h.GroupOf("q"), err)
	}
}

func TestAMoveNeedsRoomOnEveryReplica(t *testing.T) {
	withQueueToMove(t, func(t *testing.T, h *brokertest.Cluster, bytes int64) {
		setRoom(h.Nodes[2], bytes-1)
		wantNoRoom(t, h, h.RelocateQueue(t, h.Nodes[0], "q", 2))
		if h.Nodes[1].MayFit(h.Nodes[1].View().Queue("/", "q"), 2) {
			t.Error("the balancer may pick the queue")
		}

		setRoom(h.Nodes[2], 1<<20)
		if err := h.RelocateQueue(t, h.Nodes[0], "q", 2); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAMoveGivesUpWhenItsRoomIsTaken(t *testing.T) {
	withQueueToMove(t, func(t *testing.T, h *brokertest.Cluster, bytes int64) {
		delayed := h.DelayStep(queue.StepPrepare)
		done := h.StartRelocation(t, h.Nodes[0], 2)
		deliver := <-delayed

		setRoom(h.Nodes[2], 0)
		if got := h.Nodes[2].Blocked.ReservedBytes(); got != bytes {
			t.Errorf("%d bytes are reserved, want %d", got, bytes)
		}
		deliver()
		wantNoRoom(t, h, <-done)

		brokertest.AdvanceTime(time.Second)
		if got := h.Nodes[2].Blocked.ReservedBytes(); got != 0 {
			t.Errorf("%d bytes stay reserved", got)
		}
	})
}

func TestTwoCopiesCannotReserveTheSameRoom(t *testing.T) {
	withQueueToMove(t, func(t *testing.T, h *brokertest.Cluster, bytes int64) {
		const otherQueue = 1 << 40
		setRoom(h.Nodes[2], 1<<20)
		if err := h.Nodes[1].Blocked.Reserve(otherQueue, 2, 1<<20-bytes+1); err != nil {
			t.Fatal(err)
		}

		brokertest.AdvanceTime(time.Second)
		wantNoRoom(t, h, h.RelocateQueue(t, h.Nodes[0], "q", 2))
	})
}
