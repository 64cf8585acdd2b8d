package lifecycle

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node"
	"warren/node/groups"
	"warren/node/membership"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestForgetAndReplaceLostNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 2; return c } // otherwise new groups could be starting when they are checked
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		two := nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))).AwaitReady()
		threeConfig := configure(nodetest.JoinConfig(t, "three", one))
		three := nodetest.Start(t, threeConfig).AwaitReady()
		survivors := []*nodetest.Node{one, two}
		hasThreeVoters := func(nodes []*nodetest.Node, voterID string) func() bool {
			return func() bool {
				for _, g := range one.Broker.View().Groups() {
					if v := nodetest.Voters(t, nodes, g.ID); len(v) != 3 || !slices.Contains(v, voterID) {
						return false
					}
				}
				return len(nodetest.Voters(t, nodes, groups.Metadata)) == 3
			}
		}
		all := []*nodetest.Node{one, two, three}
		nodetest.Await(t, "three voters in every group", hasThreeVoters(all, three.Cluster.ID()))
		lostID := three.Cluster.ID()
		if err := one.Members.ForgetNode(t.Context(), "three"); err == nil || !strings.Contains(err.Error(), "is running: stop it first") {
			t.Errorf("ForgetNode of a running node = %v, want the advice to stop it", err)
		}
		three.Stop()
		nodetest.Await(t, "the node to be down", func() bool { return len(one.Cluster.Peers()) == 1 })
		if err := one.Members.ForgetNode(t.Context(), "four"); err == nil || !strings.Contains(err.Error(), "there is no node four") {
			t.Errorf("ForgetNode of an unknown node = %v, want an error", err)
		}
		nodetest.Await(t, "ForgetNode to succeed after the failover", func() bool { return one.Members.ForgetNode(t.Context(), "three") == nil })
		nodetest.Await(t, "the lost node to be in no group", func() bool {
			for _, g := range append(one.Groups.All(), two.Groups.All()...) {
				servers, _, err := g.Servers()
				for _, s := range servers {
					if err != nil || s.ID == lostID {
						return false
					}
				}
			}
			return true
		})
		four := nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one))).AwaitReady() // with an empty data directory, under the old name
		// The node must remain critical until the new replicas are voters.
		nodetest.Await(t, "no queue to depend on one node", func() bool {
			critical, err := one.Reporter.Critical(t.Context())
			return err == nil && len(critical) == 0
		})
		for _, g := range one.Broker.View().Groups() {
			if v := nodetest.Voters(t, append(survivors, four), g.ID); len(v) != 3 {
				t.Errorf("group %d has the voters %v, but the node is not reported as critical", g.ID, v)
			}
		}
		nodetest.Await(t, "the new node to vote in every group", hasThreeVoters(append(survivors, four), four.Cluster.ID()))

		wantExpelledOnRestart(t, threeConfig)
		for _, m := range one.Broker.View().Nodes() {
			if string(m.ID) == lostID {
				t.Error("the removed node is a member again")
			}
		}
	})
}

// wantExpelledOnRestart restarts a lost node with its old data, and expects it to exit with ErrExpelled.
func wantExpelledOnRestart(t *testing.T, cfg settings.Config) {
	t.Helper()
	log := nodetest.NewLog(t)
	ctx, cancel := context.WithTimeout(t.Context(), nodetest.WaitTimeout)
	defer cancel()
	if err := node.Run(ctx, cfg, log); !errors.Is(err, membership.ErrExpelled) || !strings.Contains(err.Error(), cfg.DataDir) {
		t.Errorf("restarted lost node returned %v, want ErrExpelled with its data directory", err)
	}
}

// Node three is down while another node joins and is then lost, so the two nodes never have contact.
func TestNeverContactedMemberDetectedAsDown(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		three := nodetest.Start(t, nodetest.JoinConfig(t, "three", one)).AwaitReady()
		nodetest.Await(t, "three voters in the metadata group", func() bool { return len(nodetest.Voters(t, []*nodetest.Node{one, two, three}, groups.Metadata)) == 3 })
		three.Stop()
		four := nodetest.Start(t, nodetest.JoinConfig(t, "four", one)).AwaitReady()
		lostID := four.Cluster.ID()
		four.Stop()
		three = nodetest.Start(t, *three.Config)
		nodetest.Await(t, "node three to list the lost member", func() bool {
			return slices.ContainsFunc(three.Broker.View().Nodes(), func(n *meta.Node) bool { return string(n.ID) == lostID })
		})
		nodetest.Await(t, "node three to detect it as unreachable", func() bool { return three.Cluster.UnreachableFor(lostID) > 0 })
	})
}

func TestForgetInitialNodeLostBeforeServing(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configs := nodetest.BootstrapConfigs(t, "one", "two", "three")
		one, two := nodetest.Start(t, configs[0]), nodetest.Start(t, configs[1])
		var lostID string
		nodetest.WithUnstarted(t, configs[2], nodetest.NewLog(t), func(lostNode *node.Parts) {
			if err := lostNode.Cluster.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := lostNode.Cluster.WaitFormed(t.Context()); err != nil {
				t.Fatal(err)
			}
			lostID = lostNode.Cluster.ID()
		})
		one.AwaitReady()
		two.AwaitReady()
		nodetest.Await(t, "the lost node to be forgotten", func() bool { return one.Members.ForgetNode(t.Context(), "three") == nil })
		nodetest.Await(t, "the lost node to be removed as a voter", func() bool {
			return !slices.Contains(nodetest.Voters(t, []*nodetest.Node{one, two}, groups.Metadata), lostID)
		})
	})
}

// The operation that removes a node lists the remaining replicas of each group, based on one View. If two
// removals use the same View, each one lists the other node as remaining.
func TestConcurrentlyForgottenNodesBothLeaveGroup(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		self := mq.NodeID(n.Cluster.ID())
		propose := func(ops ...meta.Op) {
			if err := n.Groups.Propose(t.Context(), ops...); err != nil {
				t.Fatal(err)
			}
		}
		propose(meta.NodePut{ID: "a", Name: "a"}, meta.NodePut{ID: "b", Name: "b"}, meta.GroupSet{ID: 1, Replicas: []mq.NodeID{self, "a", "b"}})
		staleView := n.Broker.View()
		propose(staleView.ForgetNode("a")...)
		propose(staleView.ForgetNode("b")...)
		nodetest.Await(t, "both forgotten nodes to leave the group", func() bool { return slices.Equal(n.Broker.View().Group(1).Replicas, []mq.NodeID{self}) })
	})
}

func TestForgottenNodeDroppedFromMemberList(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		n.AddForgottenMember("a")
		nodetest.Await(t, "the node to leave the member list", func() bool { return n.Broker.View().NodeByID("a") == nil })
	})
}

// The metadata has reassigned the node's replica, but the group lost its majority before applying the change.
func TestForgetNodeRejectedWhileGroupNeedsItsVote(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 1; return c }
		nodes := []*nodetest.Node{nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "n0"))).AwaitReady()}
		for _, name := range []string{"n1", "n2", "n3", "n4"} {
			nodes = append(nodes, nodetest.Start(t, configure(nodetest.JoinConfig(t, name, nodes[0]))).AwaitReady())
		}
		nodetest.Await(t, "five voters in the metadata group and three in the queue group", func() bool {
			return len(nodetest.Voters(t, nodes, groups.Metadata)) == 5 && len(nodetest.Voters(t, nodes, 1)) == 3
		})
		var withReplica, withoutReplica []*nodetest.Node
		for _, n := range nodes {
			if n.Groups.Get(1) != nil {
				withReplica = append(withReplica, n)
			} else {
				withoutReplica = append(withoutReplica, n)
			}
		}
		withReplica[1].Stop()
		withReplica[2].Stop()
		reassignOp := meta.GroupSet{ID: 1}
		for _, n := range []*nodetest.Node{withReplica[0], withReplica[1], withoutReplica[0]} {
			reassignOp.Replicas = append(reassignOp.Replicas, mq.NodeID(n.Cluster.ID()))
		}
		commandNode := withoutReplica[1]
		nodetest.Await(t, "the replica to be reassigned", func() bool { return commandNode.Groups.Propose(t.Context(), reassignOp) == nil })
		nodetest.Await(t, "both stopped nodes to be detected as down", func() bool { return len(commandNode.Cluster.Peers()) == 2 })
		if err := commandNode.Members.ForgetNode(t.Context(), withReplica[2].Config.Name); err == nil || !strings.Contains(err.Error(), "group 1 still needs") {
			t.Errorf("ForgetNode = %v, want an error that group 1 still needs the node", err)
		}
	})
}
