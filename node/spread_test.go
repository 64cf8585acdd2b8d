package node

import (
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestRebalanceRequestSurvivesLeaderRestart(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 2
		n := start(t, cfg).awaitReady()
		ops := []meta.Op{meta.BeginMaintenance(n.broker.View().Nodes()[0].ID)} // no queue moves meanwhile
		for i, group := range []mq.GroupID{1, 1, 1, 1, 2, 2} {                 // too even to be rebalanced automatically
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
