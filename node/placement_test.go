package node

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
)

// countVotes returns the number of queue groups in which each node votes, and the total number of groups.
func countVotes(t *testing.T, nodes []*testNode) (perNode []int, groupCount int) {
	t.Helper()
	perNode = make([]int, len(nodes))
	for _, g := range nodes[0].broker.View().Groups() {
		groupCount++
		ids := voters(t, nodes, g.ID)
		for i, n := range nodes {
			if slices.Contains(ids, n.cluster.ID()) {
				perNode[i]++
			}
		}
	}
	return perNode, groupCount
}

func TestGroupsAddedAsClusterGrows(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		nodes := []*testNode{one, start(t, joinConfig(t, "two", one)).awaitReady()}
		await(t, "two groups for each node, with replicas on both", func() bool {
			votesPerNode, groupCount := countVotes(t, nodes)
			return groupCount == 4 && slices.Min(votesPerNode) == 4
		})
		for _, n := range nodes {
			n.awaitReady()
		}
	})
}

func TestShrinkMovesAllReplicas(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes := startFourWithFourGroups(t)
		one, four := nodes[0], nodes[3]
		ch := one.channel()
		declare(t, ch, "kept")
		for i := range 20 {
			publish(t, ch, "kept", fmt.Sprint(i))
		}
		if err := one.members.Shrink(t.Context(), "four"); err != nil {
			t.Fatal(err)
		}
		await(t, "the node that was removed to close its clients", four.Node.clients.Draining)
		await(t, "the removed node to exit without accepting clients", func() bool {
			if !four.Node.clients.Draining() {
				t.Fatal("the removed node accepts clients")
			}
			return len(four.runErr) > 0
		})
		if err := <-four.runErr; !errors.Is(err, membership.ErrExpelled) {
			t.Errorf("the removed node exited with %v", err)
		}
		close(four.runErr)
		for _, g := range one.broker.View().Groups() {
			var ids []string // only a leader reports the voters, and leaderships may be moving
			await(t, "a leader of each group", func() bool { ids = voters(t, nodes[:3], g.ID); return ids != nil })
			for _, n := range nodes[:3] {
				if !slices.Contains(ids, n.cluster.ID()) {
					t.Errorf("group %d has the voters %v, without %s", g.ID, ids, n.cluster.ID())
				}
			}
		}
		for i := range 20 {
			if got := getBody(t, ch, "kept"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
	})
}

func TestShrinkRejectedWhileOnlyTargetInMaintenance(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 1; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))), start(t, configure(joinConfig(t, "three", one)))}
		await(t, "three nodes to become voters", func() bool { return len(voters(t, nodes, 1)) == 3 })
		four := start(t, configure(joinConfig(t, "four", one))).awaitReady()
		if err := four.maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		await(t, "node one to see that node four is in maintenance mode", func() bool { return one.broker.View().InMaintenance(mq.NodeID(four.cluster.ID())) })
		if err := one.members.Shrink(t.Context(), "two"); err == nil || !strings.Contains(err.Error(), "four is in maintenance") {
			t.Errorf("Shrink() = %v, want an error that node four is in maintenance mode", err)
		}
		if two := mq.NodeID(nodes[1].cluster.ID()); one.broker.View().IsLeaving(two) {
			t.Error("the node is marked as leaving, although the command was refused")
		}
	})
}

// The leader is not among the group's desired replicas, and the first desired replica is down. The leader
// must transfer its leadership to one of the others.
func TestUnassignedLeaderTransfersToAvailableReplica(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups, c.MoveReplicasAfter = 1, time.Hour; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))), start(t, configure(joinConfig(t, "three", one)))}
		await(t, "three nodes to become voters", func() bool { return len(voters(t, nodes, 1)) == 3 && len(voters(t, nodes, groups.Metadata)) == 3 })
		nodes = append(nodes, start(t, configure(joinConfig(t, "four", one))).awaitReady())
		slices.SortStableFunc(nodes[:3], func(a, b *testNode) int { return countLedGroups(b) - countLedGroups(a) })
		var replicas []mq.NodeID
		for _, n := range nodes[1:] {
			replicas = append(replicas, mq.NodeID(n.cluster.ID()))
		}
		nodes[1].stop()
		if err := nodes[0].groups.Propose(t.Context(), meta.GroupSet{ID: 1, Replicas: replicas}); err != nil {
			t.Fatal(err)
		}
		await(t, "the leader to be removed from the group", func() bool {
			ids := voters(t, []*testNode{nodes[0], nodes[2], nodes[3]}, 1)
			return len(ids) == 3 && !slices.Contains(ids, nodes[0].cluster.ID())
		})
	})
}

// startFourWithFourGroups starts four nodes with four queue groups, and waits until each node votes in three
// groups.
func startFourWithFourGroups(t *testing.T) []*testNode {
	t.Helper()
	cfg := singleNodeConfig(t, "one")
	cfg.Groups = 4
	nodes := []*testNode{start(t, cfg).awaitReady()}
	for _, name := range []string{"two", "three", "four"} {
		cfg := joinConfig(t, name, nodes[0])
		cfg.Groups = 4
		nodes = append(nodes, start(t, cfg).awaitReady())
	}
	await(t, "each node to vote in three of the four groups", func() bool {
		votesPerNode, groupCount := countVotes(t, nodes)
		return groupCount == 4 && slices.Min(votesPerNode) == 3 && slices.Max(votesPerNode) == 3
	})
	return nodes
}

func TestLostNodeReplicasMoveAndAreDeletedOnReturn(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups, cfg.MoveReplicasAfter = 1, 0
		one := start(t, cfg).awaitReady()
		nodes := []*testNode{one}
		for _, name := range []string{"two", "three"} {
			cfg := joinConfig(t, name, one)
			cfg.Groups, cfg.MoveReplicasAfter = 1, 0
			nodes = append(nodes, start(t, cfg).awaitReady())
		}
		queueGroup := mq.GroupID(1)
		await(t, "three nodes to become voters", func() bool { return len(voters(t, nodes, queueGroup)) == 3 })
		cfg = joinConfig(t, "four", one)
		cfg.Groups, cfg.MoveReplicasAfter = 1, 0
		nodes = append(nodes, start(t, cfg).awaitReady())
		three := nodes[2]
		three.stop()
		running := []*testNode{one, nodes[1], nodes[3]}
		await(t, "node four to replace node three as a voter", func() bool {
			ids := voters(t, running, queueGroup)
			return len(ids) == 3 && slices.Contains(ids, nodes[3].cluster.ID()) && !slices.Contains(ids, three.cluster.ID())
		})
		three = start(t, three.cfg)
		await(t, "node three to delete its replica", func() bool {
			return three.groups.Get(queueGroup) == nil && !three.cluster.HasGroup(uint64(queueGroup))
		})
		three.awaitReady()
	})
}

// startThreeVoters starts three nodes that vote in every group. They are configured to move a lost node's
// replicas immediately. The returned function applies the same settings to further nodes.
func startThreeVoters(t *testing.T, groupCount int) (nodes []*testNode, configure func(Config) Config) {
	t.Helper()
	configure = func(c Config) Config { c.Groups, c.MoveReplicasAfter = groupCount, 0; return c }
	one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
	nodes = []*testNode{one, start(t, configure(joinConfig(t, "two", one))), start(t, configure(joinConfig(t, "three", one)))}
	await(t, "three nodes to become voters", func() bool {
		for id := groups.Metadata; id <= mq.GroupID(groupCount); id++ {
			if len(voters(t, nodes, id)) != 3 {
				return false
			}
		}
		return one.broker.View().Level() >= meta.LevelPlacement
	})
	return nodes, configure
}

// The damaged replica can be rebuilt only once there is a healthy replica besides the leader's.
func TestLostReplicaReplacedWhileAnotherIsDamaged(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, configure := startThreeVoters(t, 2)
		nodes[2].stop()
		running := nodes[:2:2]
		await(t, "the two remaining nodes to lead both groups", func() bool { return len(voters(t, running, 1)) == 3 && len(voters(t, running, 2)) == 3 })
		follower := running[1]
		if _, leads := follower.groups.Get(1).LeadingTerm(); leads {
			follower = running[0]
		}
		follower.groups.Get(1).MarkDamaged(errors.New("a message that cannot be read"))
		four := start(t, configure(joinConfig(t, "four", running[0])))
		running = append(running, four)
		await(t, "node four to replace node three as a voter", func() bool {
			for id := mq.GroupID(1); id <= 2; id++ {
				ids := voters(t, running, id)
				if len(ids) != 3 || !slices.Contains(ids, four.cluster.ID()) || slices.Contains(ids, nodes[2].cluster.ID()) {
					return false
				}
			}
			return true
		})
		await(t, "the damaged replica to be rebuilt", func() bool {
			g := follower.groups.Get(1)
			return g != nil && follower.groups.CheckUsable(g) == nil
		})
		if err := running[0].members.ForgetNode(t.Context(), "three"); err != nil {
			t.Errorf("the lost node cannot be forgotten: %v", err)
		}
	})
}

// The replica of a second lost node must move too, although the first lost node is still a member of the
// cluster.
func TestSecondLostNodeIsReplaced(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, configure := startThreeVoters(t, 1)
		for _, name := range []string{"four", "five"} {
			nodes = append(nodes, start(t, configure(joinConfig(t, name, nodes[0]))))
		}
		await(t, "five voters in the metadata group", func() bool { return len(voters(t, nodes, groups.Metadata)) == 5 })
		for _, lost := range []*testNode{nodes[2], nodes[1]} {
			lost.stop()
			nodes = slices.DeleteFunc(nodes, func(n *testNode) bool { return n == lost })
			await(t, "another node to vote instead of "+lost.cfg.Name, func() bool {
				ids := voters(t, nodes, 1)
				return len(ids) == 3 && !slices.Contains(ids, lost.cluster.ID())
			})
		}
	})
}

func TestFailedReplicaDeletionIsRetried(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups, c.MoveReplicasAfter = 1, time.Hour; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))), start(t, configure(joinConfig(t, "three", one)))}
		await(t, "three nodes to become voters", func() bool { return len(voters(t, nodes, 1)) == 3 })
		four := start(t, configure(joinConfig(t, "four", one))).awaitReady()
		three := nodes[2]
		// Like a full disk, this prevents the node from recording that it leaves the group.
		obstacle := filepath.Join(three.cluster.GroupDir(1), "rebuild.tmp")
		if err := os.Mkdir(obstacle, 0o700); err != nil {
			t.Fatal(err)
		}
		replicas := []mq.NodeID{mq.NodeID(one.cluster.ID()), mq.NodeID(nodes[1].cluster.ID()), mq.NodeID(four.cluster.ID())}
		if err := one.groups.Propose(t.Context(), meta.GroupSet{ID: 1, Replicas: replicas}); err != nil {
			t.Fatal(err)
		}
		await(t, "the replica to be closed", func() bool { return three.groups.Get(1) == nil })
		if !three.cluster.HasGroup(1) {
			t.Fatal("the replica was deleted despite the obstacle")
		}
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		await(t, "the replica to be removed", func() bool { return !three.cluster.HasGroup(1) })
	})
}

// The node to be removed is the metadata leader, and also runs the shrink command.
func TestShrinkTwoNodesToOne(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 1
		one := start(t, cfg).awaitReady()
		cfg = joinConfig(t, "two", one)
		cfg.Groups = 1
		two := start(t, cfg).awaitReady()
		nodes := []*testNode{one, two}
		await(t, "both nodes to vote in both groups", func() bool {
			return len(voters(t, nodes, groups.Metadata)) == 2 && len(voters(t, nodes, 1)) == 2
		})
		ch := two.channel()
		declare(t, ch, "kept")
		publish(t, ch, "kept", "before")
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		if err := one.members.Shrink(ctx, "one"); err != nil {
			t.Fatal(err)
		}
		if err := <-one.runErr; !errors.Is(err, membership.ErrExpelled) {
			t.Errorf("the removed node exited with %v", err)
		}
		close(one.runErr)
		await(t, "the remaining node to be the only voter", func() bool {
			return len(voters(t, nodes[1:], groups.Metadata)) == 1 && len(voters(t, nodes[1:], 1)) == 1
		})
		if got := getBody(t, ch, "kept"); got != "before" {
			t.Errorf("message after the shrink = %q, want before", got)
		}
		declare(t, ch, "new")
		publish(t, ch, "new", "after")
	})
}

func TestGroupAddCompletesWithoutDepartedInitialMember(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		await(t, "the feature level that allows adding groups", func() bool { return one.broker.View().Level() >= meta.LevelPlacement })
		id := mq.GroupID(9)
		ops := append(meta.AddGroup(id, []mq.NodeID{"gone"}), meta.GroupSet{ID: id, Replicas: []mq.NodeID{mq.NodeID(one.cluster.ID())}})
		if err := one.groups.Propose(t.Context(), ops...); err != nil {
			t.Fatal(err)
		}
		await(t, "the group to be marked as bootstrapped", func() bool {
			initialMembers, added := one.broker.View().InitialMembers(id)
			return added && len(initialMembers) == 0
		})
	})
}
