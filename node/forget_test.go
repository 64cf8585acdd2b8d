package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node/groups"
	"warren/node/listener"
	"warren/node/membership"
	"warren/test/harness"
)

func TestForgetAndReplaceLostNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 2; return c } // otherwise new groups could be starting when they are checked
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		two := start(t, configure(joinConfig(t, "two", one))).awaitReady()
		threeConfig := configure(joinConfig(t, "three", one))
		three := start(t, threeConfig).awaitReady()
		survivors := []*testNode{one, two}
		hasThreeVoters := func(nodes []*testNode, voterID string) func() bool {
			return func() bool {
				for _, g := range one.broker.View().Groups() {
					if v := voters(t, nodes, g.ID); len(v) != 3 || !slices.Contains(v, voterID) {
						return false
					}
				}
				return len(voters(t, nodes, groups.Metadata)) == 3
			}
		}
		all := []*testNode{one, two, three}
		await(t, "three voters in every group", hasThreeVoters(all, three.cluster.ID()))
		lostID := three.cluster.ID()
		if err := one.members.ForgetNode(t.Context(), "three"); err == nil || !strings.Contains(err.Error(), "is running: stop it first") {
			t.Errorf("ForgetNode of a running node = %v, want the advice to stop it", err)
		}
		three.stop()
		await(t, "the node to be down", func() bool { return len(one.cluster.Peers()) == 1 })
		if err := one.members.ForgetNode(t.Context(), "four"); err == nil || !strings.Contains(err.Error(), "there is no node four") {
			t.Errorf("ForgetNode of an unknown node = %v, want an error", err)
		}
		await(t, "ForgetNode to succeed after the failover", func() bool { return one.members.ForgetNode(t.Context(), "three") == nil })
		await(t, "the lost node to be in no group", func() bool {
			for _, g := range append(one.groups.All(), two.groups.All()...) {
				servers, _, err := g.Servers()
				for _, s := range servers {
					if err != nil || s.ID == lostID {
						return false
					}
				}
			}
			return true
		})
		four := start(t, configure(joinConfig(t, "three", one))).awaitReady() // with an empty data directory, under the old name
		// The node must remain critical until the new replicas are voters.
		await(t, "no queue to depend on one node", func() bool {
			critical, err := one.reporter.Critical(t.Context())
			return err == nil && len(critical) == 0
		})
		for _, g := range one.broker.View().Groups() {
			if v := voters(t, append(survivors, four), g.ID); len(v) != 3 {
				t.Errorf("group %d has the voters %v, but the node is not reported as critical", g.ID, v)
			}
		}
		await(t, "the new node to vote in every group", hasThreeVoters(append(survivors, four), four.cluster.ID()))

		wantExpelledOnRestart(t, threeConfig)
		for _, m := range one.broker.View().Nodes() {
			if string(m.ID) == lostID {
				t.Error("the removed node is a member again")
			}
		}
	})
}

// wantExpelledOnRestart restarts a lost node with its old data, and expects it to exit with ErrExpelled.
func wantExpelledOnRestart(t *testing.T, cfg Config) {
	t.Helper()
	log := newLog(t)
	ports, err := listener.Open(cfg.Places(), log)
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Close()
	n, err := build(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := n.run(ctx, ports); !errors.Is(err, membership.ErrExpelled) || !strings.Contains(err.Error(), cfg.DataDir) {
		t.Errorf("restarted lost node returned %v, want ErrExpelled with its data directory", err)
	}
}

// Node three is down while another node joins and is then lost, so the two nodes never have contact.
func TestNeverContactedMemberDetectedAsDown(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		three := start(t, joinConfig(t, "three", one)).awaitReady()
		await(t, "three voters in the metadata group", func() bool { return len(voters(t, []*testNode{one, two, three}, groups.Metadata)) == 3 })
		three.stop()
		four := start(t, joinConfig(t, "four", one)).awaitReady()
		lostID := four.cluster.ID()
		four.stop()
		three = start(t, three.cfg)
		await(t, "node three to list the lost member", func() bool {
			return slices.ContainsFunc(three.broker.View().Nodes(), func(n *meta.Node) bool { return string(n.ID) == lostID })
		})
		await(t, "node three to detect it as unreachable", func() bool { return three.cluster.UnreachableFor(lostID) > 0 })
	})
}

// bootstrapConfigs returns the configurations of new nodes that bootstrap a cluster together.
func bootstrapConfigs(t *testing.T, names ...string) (configs []Config) {
	t.Helper()
	var addresses []string
	for _, name := range names {
		addresses = append(addresses, harness.FreeAddress(t))
		configs = append(configs, singleNodeConfig(t, name))
	}
	for i := range configs {
		configs[i].ClusterListen, configs[i].BootstrapExpect, configs[i].Join = addresses[i], len(names), addresses
		configs[i].Network = configs[0].Network
	}
	return configs
}

func TestForgetInitialNodeLostBeforeServing(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configs := bootstrapConfigs(t, "one", "two", "three")
		one, two := start(t, configs[0]), start(t, configs[1])
		lostNode, err := build(configs[2], newLog(t))
		if err != nil {
			t.Fatal(err)
		}
		defer lostNode.pager.Close()
		if err := lostNode.cluster.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := lostNode.cluster.WaitFormed(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := lostNode.cluster.Close(t.Context()); err != nil { // permanently
			t.Fatal(err)
		}
		one.awaitReady()
		two.awaitReady()
		await(t, "the lost node to be forgotten", func() bool { return one.members.ForgetNode(t.Context(), "three") == nil })
		await(t, "the lost node to be removed as a voter", func() bool {
			return !slices.Contains(voters(t, []*testNode{one, two}, groups.Metadata), lostNode.cluster.ID())
		})
	})
}

// The operation that removes a node lists the remaining replicas of each group, based on one View. If two
// removals use the same View, each one lists the other node as remaining.
func TestConcurrentlyForgottenNodesBothLeaveGroup(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		self := mq.NodeID(n.cluster.ID())
		propose := func(ops ...meta.Op) {
			if err := n.groups.Propose(t.Context(), ops...); err != nil {
				t.Fatal(err)
			}
		}
		propose(meta.NodePut{ID: "a", Name: "a"}, meta.NodePut{ID: "b", Name: "b"}, meta.GroupSet{ID: 1, Replicas: []mq.NodeID{self, "a", "b"}})
		staleView := n.broker.View()
		propose(staleView.ForgetNode("a")...)
		propose(staleView.ForgetNode("b")...)
		await(t, "both forgotten nodes to leave the group", func() bool { return slices.Equal(n.broker.View().Group(1).Replicas, []mq.NodeID{self}) })
	})
}

// addForgottenMember leaves a removed node in the member list. A leader of an older build does that if the
// node starts while it is being removed.
func (r *testNode) addForgottenMember(id mq.NodeID) {
	r.t.Helper()
	ops := r.broker.View().ForgetNode(id)
	ops[0] = meta.NodePut{ID: id, Name: string(id)} // in place of the NodeRemove
	if err := r.groups.Propose(r.t.Context(), ops...); err != nil {
		r.t.Fatal(err)
	}
}

func TestForgottenNodeDroppedFromMemberList(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		n.addForgottenMember("a")
		await(t, "the node to leave the member list", func() bool { return n.broker.View().NodeByID("a") == nil })
	})
}

// The metadata has reassigned the node's replica, but the group lost its majority before applying the change.
func TestForgetNodeRejectedWhileGroupNeedsItsVote(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 1; return c }
		nodes := []*testNode{start(t, configure(singleNodeConfig(t, "n0"))).awaitReady()}
		for _, name := range []string{"n1", "n2", "n3", "n4"} {
			nodes = append(nodes, start(t, configure(joinConfig(t, name, nodes[0]))).awaitReady())
		}
		await(t, "five voters in the metadata group and three in the queue group", func() bool { return len(voters(t, nodes, groups.Metadata)) == 5 && len(voters(t, nodes, 1)) == 3 })
		var withReplica, withoutReplica []*testNode
		for _, n := range nodes {
			if n.groups.Get(1) != nil {
				withReplica = append(withReplica, n)
			} else {
				withoutReplica = append(withoutReplica, n)
			}
		}
		withReplica[1].stop()
		withReplica[2].stop()
		reassignOp := meta.GroupSet{ID: 1}
		for _, n := range []*testNode{withReplica[0], withReplica[1], withoutReplica[0]} {
			reassignOp.Replicas = append(reassignOp.Replicas, mq.NodeID(n.cluster.ID()))
		}
		commandNode := withoutReplica[1]
		await(t, "the replica to be reassigned", func() bool { return commandNode.groups.Propose(t.Context(), reassignOp) == nil })
		await(t, "both stopped nodes to be detected as down", func() bool { return len(commandNode.cluster.Peers()) == 2 })
		if err := commandNode.members.ForgetNode(t.Context(), withReplica[2].cfg.Name); err == nil || !strings.Contains(err.Error(), "group 1 still needs") {
			t.Errorf("ForgetNode = %v, want an error that group 1 still needs the node", err)
		}
	})
}
