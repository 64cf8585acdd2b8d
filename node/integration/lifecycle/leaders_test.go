package lifecycle

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"warren/mq"
	"warren/node"
	"warren/node/groups"
	"warren/node/nodetest"
)

// countLedGroups returns how many of the first three queue groups a node leads.
func countLedGroups(n *nodetest.Node) (count int) {
	for id := mq.GroupID(1); id <= 3; id++ {
		if g := n.Groups.Get(id); g != nil {
			if _, ok := g.LeadingTerm(); ok {
				count++
			}
		}
	}
	return count
}

func TestNoLeadershipTransferToRecentlyRestartedNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 3
		one := nodetest.Start(t, cfg).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		three := nodetest.Start(t, nodetest.JoinConfig(t, "three", one)).AwaitReady()
		nodetest.Await(t, "each node to lead one group", func() bool { return countLedGroups(one) == 1 && countLedGroups(two) == 1 && countLedGroups(three) == 1 })
		three.Stop()
		nodetest.Await(t, "the other nodes to have led all groups for the hold-down time", func() bool {
			count := 0
			for _, n := range []*nodetest.Node{one, two} {
				for id := mq.GroupID(1); id <= 3; id++ {
					if n.Groups.Get(id).LeadershipDuration() >= groups.LeaderHoldDown {
						count++
					}
				}
			}
			return count == 3
		})
		three = nodetest.Start(t, *three.Config).AwaitReady()
		nodetest.Await(t, "node three to lead a group again", func() bool { return countLedGroups(three) == 1 })
		if connectedFor := max(one.Cluster.ConnectedFor(three.Cluster.ID()), two.Cluster.ConnectedFor(three.Cluster.ID())); connectedFor < groups.LeaderHoldDown {
			t.Errorf("node received a leadership %v after reconnecting, before the hold-down ended", connectedFor)
		}
	})
}

func TestNoLeadershipTransferToNodeWithLaggingMetadata(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 2
		one := nodetest.Start(t, cfg).AwaitReady()
		ch := one.Channel()
		for i := range 2 * groups.CatchUpEntries {
			nodetest.Declare(t, ch, strconv.Itoa(i))
		}
		var lagging atomic.Bool
		lagging.Store(true)
		two := nodetest.StartWith(t, nodetest.JoinConfig(t, "two", one), func(n *node.Parts) {
			groups.AppliedCall.Handle(n.Cluster, func(ctx context.Context, from string, gid uint64) (uint64, error) {
				if gid == uint64(groups.Metadata) && lagging.Load() {
					return 0, nil
				}
				return n.Groups.OnApplied(ctx, from, gid)
			})
		})
		nodetest.Await(t, "node two to vote in both groups, and node one to have led them for the hold-down time", func() bool {
			for id := mq.GroupID(1); id <= 2; id++ {
				if len(nodetest.Voters(t, []*nodetest.Node{one, two}, id)) != 2 || one.Groups.Get(id).LeadershipDuration() < groups.LeaderHoldDown {
					return false
				}
			}
			return true
		})
		one.Leaders.Balance(context.Background())
		if countLedGroups(one) != 2 {
			t.Fatal("a lagging node received a leadership")
		}
		lagging.Store(false)
		nodetest.Await(t, "each node to lead one group", func() bool { return countLedGroups(one) == 1 && countLedGroups(two) == 1 })
	})
}
