package lifecycle

import (
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/groups"
	"warren/node/nodetest"
)

func TestDrainedNodeStaysDrainedAfterRestart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)), nodetest.Start(t, nodetest.JoinConfig(t, "three", one))}
		for _, n := range nodes {
			n.AwaitReady()
		}
		nodetest.Await(t, "three voters in every group", func() bool {
			for _, g := range one.Groups.All() {
				servers, _, err := g.Servers()
				voterCount := 0
				for _, s := range servers {
					if s.Voter {
						voterCount++
					}
				}
				if err != nil || voterCount != 3 {
					return false
				}
			}
			return true
		})
		client, err := one.TryDial("guest:guest")
		if err != nil {
			t.Fatal(err)
		}
		closed := client.NotifyClose(make(chan *amqp091.Error, 1))
		if err := one.Maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if e := <-closed; e == nil || e.Code != amqp091.ConnectionForced {
			t.Errorf("the client was closed with %v, want CONNECTION_FORCED", e)
		}
		countLeaderships := func(n *nodetest.Node) (count int) {
			for _, g := range n.Groups.All() {
				if _, leading := g.LeadingTerm(); leading {
					count++
				}
			}
			return count
		}
		wantMaintenance := func(when string) {
			t.Helper()
			// A slow machine can cause an election at any time. If the node wins it, it transfers the leadership
			// again.
			nodetest.Await(t, when+": the node to lead no group", func() bool { return countLeaderships(one) == 0 })
			if c, err := one.TryDial("guest:guest"); err == nil {
				c.Close()
				t.Errorf("%s: the node accepts clients", when)
			}
			nodetest.Await(t, when+": maintenance to be the only reason for not being ready", func() bool { err := one.Reporter.Ready(); return err != nil && err.Error() == api.InMaintenance })
		}
		wantMaintenance("in maintenance")
		nodetest.Declare(t, nodes[1].Channel(), "q")

		one.Stop()
		one = nodetest.Start(t, *one.Config)
		nodetest.Await(t, "the node to be back", func() bool { return one.Reporter.CaughtUp() == nil && one.AMQP != "" && one.Clients.Draining() })
		wantMaintenance("after a restart")
		if err := one.Maintenance.Revive(t.Context()); err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, one.AwaitReady().Channel(), "q", "x")
	})
}

func TestDrainSkipsLaggingTransferTarget(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		leader, others := nodes[0], nodes[1:]
		slices.SortFunc(others, func(a, b *nodetest.Node) int { return strings.Compare(a.Cluster.ID(), b.Cluster.ID()) })
		if _, leadsBoth := leader.Groups.Get(groups.Metadata).LeadingTerm(); leadsBoth { // transfer targets rotate, so the second group tries the second node first
			slices.Reverse(others)
		}
		laggingID.Store(others[0].Cluster.ID())
		if err := leader.Maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "another node to lead", func() bool { return countLedGroups(others[0])+countLedGroups(others[1]) == 1 })
		if countLedGroups(others[0]) == 1 {
			t.Error("the lagging node became leader")
		}
	})
}
