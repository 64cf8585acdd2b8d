package node

import (
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/groups"
)

func TestDrainedNodeStaysDrainedAfterRestart(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		nodes := []*testNode{one, start(t, joinConfig(t, "two", one)), start(t, joinConfig(t, "three", one))}
		for _, n := range nodes {
			n.awaitReady()
		}
		await(t, "three voters in every group", func() bool {
			for _, g := range one.groups.All() {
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
		client, err := one.tryDial("guest:guest")
		if err != nil {
			t.Fatal(err)
		}
		closed := client.NotifyClose(make(chan *amqp091.Error, 1))
		if err := one.maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if e := <-closed; e == nil || e.Code != amqp091.ConnectionForced {
			t.Errorf("the client was closed with %v, want CONNECTION_FORCED", e)
		}
		countLeaderships := func(n *testNode) (count int) {
			for _, g := range n.groups.All() {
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
			await(t, when+": the node to lead no group", func() bool { return countLeaderships(one) == 0 })
			if c, err := one.tryDial("guest:guest"); err == nil {
				c.Close()
				t.Errorf("%s: the node accepts clients", when)
			}
			await(t, when+": maintenance to be the only reason for not being ready", func() bool { err := one.reporter.Ready(); return err != nil && err.Error() == api.InMaintenance })
		}
		wantMaintenance("in maintenance")
		declare(t, nodes[1].channel(), "q")

		one.stop()
		one = start(t, one.cfg)
		await(t, "the node to be back", func() bool { return one.reporter.CaughtUp() == nil && one.amqp != "" && one.Node.clients.Draining() })
		wantMaintenance("after a restart")
		if err := one.maintenance.Revive(t.Context()); err != nil {
			t.Fatal(err)
		}
		publish(t, one.awaitReady().channel(), "q", "x")
	})
}

func TestDrainSkipsLaggingTransferTarget(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		leader, others := nodes[0], nodes[1:]
		slices.SortFunc(others, func(a, b *testNode) int { return strings.Compare(a.cluster.ID(), b.cluster.ID()) })
		if _, leadsBoth := leader.groups.Get(groups.Metadata).LeadingTerm(); leadsBoth { // transfer targets rotate, so the second group tries the second node first
			slices.Reverse(others)
		}
		laggingID.Store(others[0].cluster.ID())
		if err := leader.maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		await(t, "another node to lead", func() bool { return countLedGroups(others[0])+countLedGroups(others[1]) == 1 })
		if countLedGroups(others[0]) == 1 {
			t.Error("the lagging node became leader")
		}
	})
}
