package lifecycle

import (
	"context"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/node/nodetest"
)

// startWithSharedBacklog returns three nodes. The first has the transient queue "backlog", which the second uses.
func startWithSharedBacklog(t *testing.T) []*nodetest.Node {
	nodes, _ := nodetest.StartThreeVoters(t, 1)
	q, other := transientQueue{name: "backlog"}, nodes[1].AwaitReady().Channel()
	q.declare(t, nodes[0].Channel())
	q.declare(t, other)
	for range 20 {
		nodetest.Publish(t, other, q.name, strings.Repeat("x", 1<<20))
	}
	return nodes
}

// beginDrain returns while a drain is copying the backlog. The channel gets its result.
func beginDrain(ctx context.Context, t *testing.T, n *nodetest.Node) <-chan error {
	result := make(chan error, 1)
	go func() { result <- n.Maintenance.Drain(ctx) }()
	nodetest.Await(t, "the move", func() bool { return n.Broker.View().Queue("/", "backlog").Leaving != nil })
	return result
}

func TestDrainReturnsAfterTransientQueuesHaveMoved(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithSharedBacklog(t)[0]
		groupBefore := n.Broker.View().Queue("/", "backlog").Group

		nodetest.MustSucceed(t, n.Maintenance.Drain(t.Context()))
		if n.Broker.View().Queue("/", "backlog").Group == groupBefore {
			t.Error("the queue is still on the drained node")
		}
	})
}

func TestDrainMovesTheQueueOfAClientThatReconnectsMeanwhile(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startWithSharedBacklog(t)
		late, other := transientQueue{name: "late"}, nodes[1].Channel()
		late.declare(t, nodes[0].Channel())
		groupBefore := nodes[0].Broker.View().Queue("/", late.name).Group

		result := beginDrain(t.Context(), t, nodes[0])
		late.declare(t, other)
		nodetest.MustSucceed(t, <-result)
		if nodes[0].Broker.View().Queue("/", late.name).Group == groupBefore {
			t.Error("the queue is still on the drained node")
		}
	})
}

func TestDrainSucceedsIfItsTimeEndsDuringAMove(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithSharedBacklog(t)[0]
		ctx, endTime := context.WithCancel(t.Context())

		result := beginDrain(ctx, t, n)
		endTime()
		nodetest.MustSucceed(t, <-result)
		if unmoved := n.Maintenance.UnmovedQueues(); unmoved != 1 {
			t.Errorf("the warning would count %d queues, want 1", unmoved)
		}
	})
}

func TestDrainRepliesInTimeToAClientWithLessThanASecond(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithSharedBacklog(t)[0]

		var reply api.Reply
		start := time.Now()
		n.API("guest").Decode(t, 200, "POST", api.ControlPath, api.Request{Verb: "drain", Milliseconds: 250}, &reply)
		if took := time.Since(start); took >= 250*time.Millisecond || reply.Warning == "" {
			t.Errorf("got the warning %q after %v", reply.Warning, took)
		}
	})
}

func TestDrainFailsIfTheNodeStopsDuringAMove(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithSharedBacklog(t)[0]

		result := beginDrain(t.Context(), t, n)
		n.Cancel()
		if err := <-result; err == nil || !strings.Contains(err.Error(), "began to stop") {
			t.Errorf("got %v", err)
		}
	})
}

func TestDrainWarnsOfATransientQueueThatStays(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 1)
		for _, n := range nodes[:2] {
			transientQueue{name: "q"}.declare(t, n.AwaitReady().Channel())
		}
		nodes[1].ExpectCtl("", "set_vm_memory_high_watermark", "0")
		nodetest.PassTime(t, 2*time.Second)

		var reply api.Reply
		nodes[0].API("guest").Decode(t, 200, "POST", api.ControlPath, api.Request{Verb: "drain"}, &reply)
		if !strings.HasPrefix(reply.Warning, "1 transient queue could not be moved") {
			t.Errorf("got the warning %q", reply.Warning)
		}
	})
}
