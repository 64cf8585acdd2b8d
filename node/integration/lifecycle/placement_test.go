package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node/groups"
	"warren/node/membership"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestGroupsAddedAsClusterGrows(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()}
		nodetest.Await(t, "two groups for each node, with replicas on both", func() bool {
			votesPerNode, groupCount := nodetest.CountVotes(t, nodes)
			return groupCount == 4 && slices.Min(votesPerNode) == 4
		})
		for _, n := range nodes {
			n.AwaitReady()
		}
	})
}

func TestShrinkMovesAllReplicas(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := nodetest.StartFourWithFourGroups(t)
		one, four := nodes[0], nodes[3]
		ch := one.Channel()
		nodetest.Declare(t, ch, "kept")
		for i := range 20 {
			nodetest.Publish(t, ch, "kept", fmt.Sprint(i))
		}
		if err := one.Members.Shrink(t.Context(), "four"); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the node that was removed to close its clients", four.Clients.Draining)
		nodetest.Await(t, "the removed node to exit without accepting clients", func() bool {
			if !four.Clients.Draining() {
				t.Fatal("the removed node accepts clients")
			}
			return len(four.RunErr) > 0
		})
		if err := <-four.RunErr; !errors.Is(err, membership.ErrExpelled) {
			t.Errorf("the removed node exited with %v", err)
		}
		close(four.RunErr)
		for _, g := range one.Broker.View().Groups() {
			var ids []string // only a leader reports the voters, and leaderships may be moving
			nodetest.Await(t, "a leader of each group", func() bool { ids = nodetest.Voters(t, nodes[:3], g.ID); return ids != nil })
			for _, n := range nodes[:3] {
				if !slices.Contains(ids, n.Cluster.ID()) {
					t.Errorf("group %d has the voters %v, without %s", g.ID, ids, n.Cluster.ID())
				}
			}
		}
		for i := range 20 {
			if got := nodetest.GetBody(t, ch, "kept"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
	})
}

func TestShrinkRejectedWhileOnlyTargetInMaintenance(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 1; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one)))}
		nodetest.Await(t, "three nodes to become voters", func() bool { return len(nodetest.Voters(t, nodes, 1)) == 3 })
		four := nodetest.Start(t, configure(nodetest.JoinConfig(t, "four", one))).AwaitReady()
		if err := four.Maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "node one to see that node four is in maintenance mode", func() bool { return one.Broker.View().InMaintenance(mq.NodeID(four.Cluster.ID())) })
		if err := one.Members.Shrink(t.Context(), "two"); err == nil || !strings.Contains(err.Error(), "four is in maintenance") {
			t.Errorf("Shrink() = %v, want an error that node four is in maintenance mode", err)
		}
		if two := mq.NodeID(nodes[1].Cluster.ID()); one.Broker.View().IsLeaving(two) {
			t.Error("the node is marked as leaving, although the command was refused")
		}
	})
}

// The leader is not among the group's desired replicas, and the first desired replica is down. The leader
// must transfer its leadership to one of the others.
func TestUnassignedLeaderTransfersToAvailableReplica(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups, c.MoveReplicasAfter = 1, time.Hour; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one)))}
		nodetest.Await(t, "three nodes to become voters", func() bool {
			return len(nodetest.Voters(t, nodes, 1)) == 3 && len(nodetest.Voters(t, nodes, groups.Metadata)) == 3
		})
		nodes = append(nodes, nodetest.Start(t, configure(nodetest.JoinConfig(t, "four", one))).AwaitReady())
		slices.SortStableFunc(nodes[:3], func(a, b *nodetest.Node) int { return countLedGroups(b) - countLedGroups(a) })
		var replicas []mq.NodeID
		for _, n := range nodes[1:] {
			replicas = append(replicas, mq.NodeID(n.Cluster.ID()))
		}
		nodes[1].Stop()
		if err := nodes[0].Groups.Propose(t.Context(), meta.GroupSet{ID: 1, Replicas: replicas}); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the leader to be removed from the group", func() bool {
			ids := nodetest.Voters(t, []*nodetest.Node{nodes[0], nodes[2], nodes[3]}, 1)
			return len(ids) == 3 && !slices.Contains(ids, nodes[0].Cluster.ID())
		})
	})
}

func TestLostNodeReplicasMoveAndAreDeletedOnReturn(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.MoveReplicasAfter = 1, 0
		one := nodetest.Start(t, cfg).AwaitReady()
		nodes := []*nodetest.Node{one}
		for _, name := range []string{"two", "three"} {
			cfg := nodetest.JoinConfig(t, name, one)
			cfg.Groups, cfg.MoveReplicasAfter = 1, 0
			nodes = append(nodes, nodetest.Start(t, cfg).AwaitReady())
		}
		queueGroup := mq.GroupID(1)
		nodetest.Await(t, "three nodes to become voters", func() bool { return len(nodetest.Voters(t, nodes, queueGroup)) == 3 })
		cfg = nodetest.JoinConfig(t, "four", one)
		cfg.Groups, cfg.MoveReplicasAfter = 1, 0
		nodes = append(nodes, nodetest.Start(t, cfg).AwaitReady())
		three := nodes[2]
		three.Stop()
		running := []*nodetest.Node{one, nodes[1], nodes[3]}
		nodetest.Await(t, "node four to replace node three as a voter", func() bool {
			ids := nodetest.Voters(t, running, queueGroup)
			return len(ids) == 3 && slices.Contains(ids, nodes[3].Cluster.ID()) && !slices.Contains(ids, three.Cluster.ID())
		})
		three = nodetest.Start(t, *three.Config)
		nodetest.Await(t, "node three to delete its replica", func() bool {
			return three.Groups.Get(queueGroup) == nil && !three.Cluster.HasGroup(uint64(queueGroup))
		})
		three.AwaitReady()
	})
}

// The damaged replica can be rebuilt only once there is a healthy replica besides the leader's.
func TestLostReplicaReplacedWhileAnotherIsDamaged(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, configure := nodetest.StartThreeVoters(t, 2)
		nodes[2].Stop()
		running := nodes[:2:2]
		nodetest.Await(t, "the two remaining nodes to lead both groups", func() bool {
			return len(nodetest.Voters(t, running, 1)) == 3 && len(nodetest.Voters(t, running, 2)) == 3
		})
		follower := running[1]
		if _, leads := follower.Groups.Get(1).LeadingTerm(); leads {
			follower = running[0]
		}
		follower.Groups.Get(1).MarkDamaged(errors.New("a message that cannot be read"))
		four := nodetest.Start(t, configure(nodetest.JoinConfig(t, "four", running[0])))
		running = append(running, four)
		nodetest.Await(t, "node four to replace node three as a voter", func() bool {
			for id := mq.GroupID(1); id <= 2; id++ {
				ids := nodetest.Voters(t, running, id)
				if len(ids) != 3 || !slices.Contains(ids, four.Cluster.ID()) || slices.Contains(ids, nodes[2].Cluster.ID()) {
					return false
				}
			}
			return true
		})
		nodetest.Await(t, "the damaged replica to be rebuilt", func() bool {
			g := follower.Groups.Get(1)
			return g != nil && follower.Groups.CheckUsable(g) == nil
		})
		if err := running[0].Members.ForgetNode(t.Context(), "three"); err != nil {
			t.Errorf("the lost node cannot be forgotten: %v", err)
		}
	})
}

// The replica of a second lost node must move too, although the first lost node is still a member of the
// cluster.
func TestSecondLostNodeIsReplaced(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, configure := nodetest.StartThreeVoters(t, 1)
		for _, name := range []string{"four", "five"} {
			nodes = append(nodes, nodetest.Start(t, configure(nodetest.JoinConfig(t, name, nodes[0]))))
		}
		nodetest.Await(t, "five voters in the metadata group", func() bool { return len(nodetest.Voters(t, nodes, groups.Metadata)) == 5 })
		for _, lost := range []*nodetest.Node{nodes[2], nodes[1]} {
			lost.Stop()
			nodes = slices.DeleteFunc(nodes, func(n *nodetest.Node) bool { return n == lost })
			nodetest.Await(t, "another node to vote instead of "+lost.Config.Name, func() bool {
				ids := nodetest.Voters(t, nodes, 1)
				return len(ids) == 3 && !slices.Contains(ids, lost.Cluster.ID())
			})
		}
	})
}

func TestFailedReplicaDeletionIsRetried(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups, c.MoveReplicasAfter = 1, time.Hour; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one)))}
		nodetest.Await(t, "three nodes to become voters", func() bool { return len(nodetest.Voters(t, nodes, 1)) == 3 })
		four := nodetest.Start(t, configure(nodetest.JoinConfig(t, "four", one))).AwaitReady()
		three := nodes[2]
		// Like a full disk, this prevents the node from recording that it leaves the group.
		obstacle := filepath.Join(three.Cluster.GroupDir(1), "rebuild.tmp")
		if err := os.Mkdir(obstacle, 0o700); err != nil {
			t.Fatal(err)
		}
		replicas := []mq.NodeID{mq.NodeID(one.Cluster.ID()), mq.NodeID(nodes[1].Cluster.ID()), mq.NodeID(four.Cluster.ID())}
		if err := one.Groups.Propose(t.Context(), meta.GroupSet{ID: 1, Replicas: replicas}); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the replica to be closed", func() bool { return three.Groups.Get(1) == nil })
		if !three.Cluster.HasGroup(1) {
			t.Fatal("the replica was deleted despite the obstacle")
		}
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the replica to be removed", func() bool { return !three.Cluster.HasGroup(1) })
	})
}

// The node to be removed is the metadata leader, and also runs the shrink command.
func TestShrinkTwoNodesToOne(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 1
		one := nodetest.Start(t, cfg).AwaitReady()
		cfg = nodetest.JoinConfig(t, "two", one)
		cfg.Groups = 1
		two := nodetest.Start(t, cfg).AwaitReady()
		nodes := []*nodetest.Node{one, two}
		nodetest.Await(t, "both nodes to vote in both groups", func() bool {
			return len(nodetest.Voters(t, nodes, groups.Metadata)) == 2 && len(nodetest.Voters(t, nodes, 1)) == 2
		})
		ch := two.Channel()
		nodetest.Declare(t, ch, "kept")
		nodetest.Publish(t, ch, "kept", "before")
		ctx, cancel := context.WithTimeout(t.Context(), nodetest.WaitTimeout)
		defer cancel()
		if err := one.Members.Shrink(ctx, "one"); err != nil {
			t.Fatal(err)
		}
		if err := <-one.RunErr; !errors.Is(err, membership.ErrExpelled) {
			t.Errorf("the removed node exited with %v", err)
		}
		close(one.RunErr)
		nodetest.Await(t, "the remaining node to be the only voter", func() bool {
			return len(nodetest.Voters(t, nodes[1:], groups.Metadata)) == 1 && len(nodetest.Voters(t, nodes[1:], 1)) == 1
		})
		if got := nodetest.GetBody(t, ch, "kept"); got != "before" {
			t.Errorf("message after the shrink = %q, want before", got)
		}
		nodetest.Declare(t, ch, "new")
		nodetest.Publish(t, ch, "new", "after")
	})
}

func TestGroupAddCompletesWithoutDepartedInitialMember(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		id := mq.GroupID(9)
		ops := append(meta.AddGroup(id, []mq.NodeID{"gone"}), meta.GroupSet{ID: id, Replicas: []mq.NodeID{mq.NodeID(one.Cluster.ID())}})
		if err := one.Groups.Propose(t.Context(), ops...); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the group to be marked as bootstrapped", func() bool {
			initialMembers, added := one.Broker.View().InitialMembers(id)
			return added && len(initialMembers) == 0
		})
	})
}
