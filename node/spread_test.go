package node

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

func TestRebalanceRequestSurvivesLeaderRestart(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 2
		n := start(t, cfg).awaitReady()
		ops := []meta.Op{meta.BeginMaintenance(n.broker.View().Nodes()[0].ID)} // no queue moves meanwhile
		for i, group := range []mq.GroupID{1, 1, 1, 1, 2, 2} {
			ops = append(ops, meta.QueueDeclare{VHost: "/", Name: fmt.Sprint("q", i), Durable: true, Group: group})
		}
		if err := n.groups.Propose(t.Context(), ops...); err != nil {
			t.Fatal(err)
		}
		if err := n.source.Commands.Queues.Rebalance(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.stop()
		n = start(t, cfg)
		await(t, "the node to serve clients", n.serving.Load)
		if err := n.maintenance.Revive(t.Context()); err != nil {
			t.Fatal(err)
		}
		await(t, "three queues in each group", func() bool { return len(slices.Collect(n.broker.View().QueuesOf(1))) == 3 })
		await(t, "the request to complete", func() bool { return !n.broker.View().SpreadPending() })
	})
}

// declareIn declares six queues in a group.
func declareIn(t *testing.T, n *testNode, group mq.GroupID, prefix string) {
	t.Helper()
	var ops []meta.Op
	for i := range 6 {
		ops = append(ops, meta.QueueDeclare{VHost: "/", Name: fmt.Sprint(prefix, i), Durable: true, Group: group})
	}
	if err := n.groups.Propose(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
}

func countQueuesOf(n *testNode, group mq.GroupID) int {
	return len(slices.Collect(n.broker.View().QueuesOf(group)))
}

func TestQueuesSpreadWhenClusterGrows(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 0
		one := start(t, cfg).awaitReady()
		declareIn(t, one, 1, "a")
		declareIn(t, one, 2, "b")
		start(t, joinConfig(t, "two", one)).awaitReady()
		await(t, "three queues in each new group", func() bool { return countQueuesOf(one, 3) == 3 && countQueuesOf(one, 4) == 3 })
	})
}

func TestOnlyLongLivedQueuesOfBusyNodeMoveUnasked(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		var scarcity atomic.Int64
		cfg := singleNodeConfig(t, "one")
		cfg.Groups, cfg.CPUScarcity = 2, func() float64 { return float64(scarcity.Load()) }
		one := start(t, cfg).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		await(t, "each node to lead one group", func() bool { return countLedGroups(one) == 1 && countLedGroups(two) == 1 })
		busy, idle := mq.GroupID(1), mq.GroupID(2)
		if _, leads := one.groups.Get(idle).LeadingTerm(); leads {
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
		for q := range one.broker.View().QueuesOf(idle) {
			if q.Name[:3] != "old" {
				t.Errorf("the queue %s has moved", q.Name)
			}
		}
		counted := one.protections().Engaged["queue_move"] + two.protections().Engaged["queue_move"]
		if moved := countQueuesOf(one, idle); moved != 2 || counted != 2 {
			t.Errorf("%d queues have moved, and %d moves were counted; want 2", moved, counted)
		}
	})
}
