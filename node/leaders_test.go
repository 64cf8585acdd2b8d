package node

import (
	"context"
	"encoding/binary"
	"strconv"
	"sync/atomic"
	"testing"

	"warren/mq"
	"warren/node/groups"
	"warren/node/peers"
)

// countLedGroups returns how many of the first three queue groups a node leads.
func countLedGroups(n *testNode) (count int) {
	for id := mq.GroupID(1); id <= 3; id++ {
		if g := n.groups.Get(id); g != nil {
			if _, ok := g.LeadingTerm(); ok {
				count++
			}
		}
	}
	return count
}

func TestNoLeadershipTransferToRecentlyRestartedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 3
		one := start(t, cfg).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		three := start(t, joinConfig(t, "three", one)).awaitReady()
		await(t, "each node to lead one group", func() bool { return countLedGroups(one) == 1 && countLedGroups(two) == 1 && countLedGroups(three) == 1 })
		three.stop()
		await(t, "the other nodes to have led all groups for the hold-down time", func() bool {
			count := 0
			for _, n := range []*testNode{one, two} {
				for id := mq.GroupID(1); id <= 3; id++ {
					if n.groups.Get(id).LeadershipDuration() >= groups.LeaderHoldDown {
						count++
					}
				}
			}
			return count == 3
		})
		three = start(t, three.cfg).awaitReady()
		await(t, "node three to lead a group again", func() bool { return countLedGroups(three) == 1 })
		if connectedFor := max(one.cluster.ConnectedFor(three.cluster.ID()), two.cluster.ConnectedFor(three.cluster.ID())); connectedFor < groups.LeaderHoldDown {
			t.Errorf("node received a leadership %v after reconnecting, before the hold-down ended", connectedFor)
		}
	})
}

func TestNoLeadershipTransferToNodeWithLaggingMetadata(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 2
		one := start(t, cfg).awaitReady()
		ch := one.channel()
		for i := range 2 * groups.CatchUpEntries {
			declare(t, ch, strconv.Itoa(i))
		}
		var lagging atomic.Bool
		lagging.Store(true)
		two := startWith(t, joinConfig(t, "two", one), func(n *Node) {
			n.cluster.OnCall(peers.Applied, func(ctx context.Context, from string, req []byte) ([]byte, error) {
				if binary.BigEndian.Uint64(req) == uint64(groups.Metadata) && lagging.Load() {
					return make([]byte, 8), nil
				}
				return n.groups.OnApplied(ctx, from, req)
			})
		})
		await(t, "node two to vote in both groups, and node one to have led them for the hold-down time", func() bool {
			for id := mq.GroupID(1); id <= 2; id++ {
				if len(voters(t, []*testNode{one, two}, id)) != 2 || one.groups.Get(id).LeadershipDuration() < groups.LeaderHoldDown {
					return false
				}
			}
			return true
		})
		one.leaders.Balance(context.Background())
		if countLedGroups(one) != 2 {
			t.Fatal("a lagging node received a leadership")
		}
		lagging.Store(false)
		await(t, "each node to lead one group", func() bool { return countLedGroups(one) == 1 && countLedGroups(two) == 1 })
	})
}
