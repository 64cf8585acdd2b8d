package lifecycle

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node/nodetest"
)

func TestRebalanceRequestSurvivesLeaderRestart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 2
		n := nodetest.Start(t, cfg).AwaitReady()
		ops := []meta.Op{meta.BeginMaintenance(n.Broker.View().Nodes()[0].ID)} // no queue moves meanwhile
		for i, group := range []mq.GroupID{1, 1, 1, 1, 2, 2} {
			ops = append(ops, meta.QueueDeclare{VHost: "/", Name: fmt.Sprint("q", i), Durable: true, Group: group})
		}
		if err := n.Groups.Propose(t.Context(), ops...); err != nil {
			t.Fatal(err)
		}
		if err := n.Source.Commands.Queues.Rebalance(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.Stop()
		n = nodetest.Start(t, cfg)
		nodetest.Await(t, "the node to serve clients", n.Serving.Load)
		if err := n.Maintenance.Revive(t.Context()); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "three queues in each group", func() bool { return len(slices.Collect(n.Broker.View().QueuesOf(1))) == 3 })
		nodetest.Await(t, "the request to complete", func() bool { return !n.Broker.View().SpreadPending() })
	})
}

// declareIn declares six queues in a group.
func declareIn(t *testing.T, n *nodetest.Node, group mq.GroupID, prefix string) {
	t.Helper()
	var ops []meta.Op
	for i := range 6 {
		ops = append(ops, meta.QueueDeclare{VHost: "/", Name: fmt.Sprint(prefix, i), Durable: true, Group: group})
	}
	if err := n.Groups.Propose(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
}

func countQueuesOf(n *nodetest.Node, group mq.GroupID) int {
	return len(slices.Collect(n.Broker.View().QueuesOf(group)))
}

func TestQueuesSpreadWhenClusterGrows(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 0
		one := nodetest.Start(t, cfg).AwaitReady()
		declareIn(t, one, 1, "a")
		declareIn(t, one, 2, "b")
		nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Await(t, "three queues in each new group", func() bool { return countQueuesOf(one, 3) == 3 && countQueuesOf(one, 4) == 3 })
	})
}

func TestOnlyLongLivedQueuesOfBusyNodeMoveUnasked(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var scarcity atomic.Int64
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.CPUScarcity = 2, func() float64 { return float64(scarcity.Load()) }
		one := nodetest.Start(t, cfg).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Await(t, "each node to lead one group", func() bool { return countLedGroups(one) == 1 && countLedGroups(two) == 1 })
		busy, idle := mq.GroupID(1), mq.GroupID(2)
		if _, leads := one.Groups.Get(idle).LeadingTerm(); leads {
			busy, idle = idle, busy
		}
		declareIn(t, one, busy, "old")
		<-time.After(11 * time.Minute)
		if moved := countQueuesOf(one, idle); moved != 0 {
			t.Fatalf("%d queues left a node with CPU time to spare", moved)
		}

		declareIn(t, one, busy, "new")
		scarcity.Store(1)
		<-time.After(time.Minute)
		for q := range one.Broker.View().QueuesOf(idle) {
			if q.Name[:3] != "old" {
				t.Errorf("the queue %s has moved", q.Name)
			}
		}
		counted := one.Reporter.Protections().Engaged["queue_move"] + two.Reporter.Protections().Engaged["queue_move"]
		if moved := countQueuesOf(one, idle); moved != 2 || counted != 2 {
			t.Errorf("%d queues have moved, and %d moves were counted; want 2", moved, counted)
		}
	})
}
