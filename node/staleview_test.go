package node

import (
	"slices"
	"testing"
	"time"

	"warren/mq"
	"warren/node/groups"
)

// restartConfig returns a configuration that restarts a node at the address that its peers know.
func (r *testNode) restartConfig() Config {
	cfg := r.cfg
	cfg.ClusterListen = r.address()
	return cfg
}

// startClusterWithStaleSnapshot starts a cluster of four nodes and four groups. In the first node's metadata
// snapshot, that node is the only member of every group.
func startClusterWithStaleSnapshot(t *testing.T) (nodes []*testNode, configs []Config) {
	t.Helper()
	configure := func(c Config) Config { c.Groups = 4; return c }
	one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
	one.takeSnapshot(groups.Metadata)
	nodes = []*testNode{one}
	for _, name := range []string{"two", "three", "four"} {
		nodes = append(nodes, start(t, configure(joinConfig(t, name, one))).awaitReady())
	}
	await(t, "each node to vote in three queue groups and in the metadata group", func() bool {
		votesPerNode, _ := countVotes(t, nodes)
		return slices.Min(votesPerNode) == 3 && slices.Max(votesPerNode) == 3 && len(voters(t, nodes, groups.Metadata)) == 4 &&
			!slices.ContainsFunc(nodes, func(n *testNode) bool { return len(n.groups.All()) != 1+3 })
	})
	for _, n := range nodes {
		configs = append(configs, n.restartConfig())
	}
	return nodes, configs
}

// Two of four nodes are a majority of a queue group, but not of the metadata group, so the first node keeps
// the View of its snapshot.
func TestStaleViewChangesNoReplicasAfterRestart(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, configs := startClusterWithStaleSnapshot(t)
		var sharedGroup, leftGroup mq.GroupID
		for id := mq.GroupID(1); id <= 4; id++ {
			if nodes[0].groups.Get(id) == nil {
				leftGroup = id
			} else if nodes[1].groups.Get(id) != nil {
				sharedGroup = id
			}
		}
		await(t, "the replica that moved to be removed", func() bool { return nodes[0].cluster.HasLeft(uint64(leftGroup)) })
		for _, n := range slices.Backward(nodes) {
			n.stop()
		}

		one, two := start(t, configs[0]), start(t, configs[1])
		await(t, "the group to open", func() bool { return one.groups.Get(sharedGroup) != nil && two.groups.Get(sharedGroup) != nil })
		one.takeLeadership(sharedGroup, two)
		if got := one.broker.View().Group(sharedGroup).Replicas; len(got) != 1 {
			t.Fatalf("the View has the replicas %v, want those of the snapshot", got)
		}
		await(t, "the follower to catch up", func() bool { return one.groups.CaughtUp(t.Context(), sharedGroup, two.cluster.ID()) })
		if err := one.raftMembers.Reconcile(t.Context(), groups.PlacementConfig{MoveAfter: time.Hour}); err == nil {
			t.Error("the leader reports no error, although it cannot confirm its metadata")
		}
		if servers, _, err := one.groups.Get(sharedGroup).Servers(); err != nil || len(servers) != 3 {
			t.Errorf("the group has the members %v (%v), want three", servers, err)
		}
		if !one.cluster.HasLeft(uint64(leftGroup)) {
			t.Errorf("the node has created a replica of group %d, which it had left", leftGroup)
		}
	})
}
