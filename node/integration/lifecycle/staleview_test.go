package lifecycle

import (
	"slices"
	"testing"
	"time"

	"warren/mq"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/node/settings"
)

// startClusterWithStaleSnapshot starts a cluster of four nodes and four groups. In the first node's metadata
// snapshot, that node is the only member of every group.
func startClusterWithStaleSnapshot(t *testing.T) (nodes []*nodetest.Node, configs []settings.Config) {
	t.Helper()
	configure := func(c settings.Config) settings.Config { c.Groups = 4; return c }
	one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
	one.TakeSnapshot(groups.Metadata)
	nodes = []*nodetest.Node{one}
	for _, name := range []string{"two", "three", "four"} {
		nodes = append(nodes, nodetest.Start(t, configure(nodetest.JoinConfig(t, name, one))).AwaitReady())
	}
	nodetest.Await(t, "each node to vote in three queue groups and in the metadata group", func() bool {
		votesPerNode, _ := nodetest.CountVotes(t, nodes)
		return slices.Min(votesPerNode) == 3 && slices.Max(votesPerNode) == 3 && len(nodetest.Voters(t, nodes, groups.Metadata)) == 4 &&
			!slices.ContainsFunc(nodes, func(n *nodetest.Node) bool { return len(n.Groups.All()) != 1+3 })
	})
	for _, n := range nodes {
		configs = append(configs, n.RestartConfig())
	}
	return nodes, configs
}

// Two of four nodes are a majority of a queue group, but not of the metadata group, so the first node keeps
// the View of its snapshot.
func TestStaleViewChangesNoReplicasAfterRestart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, configs := startClusterWithStaleSnapshot(t)
		var sharedGroup, leftGroup mq.GroupID
		for id := mq.GroupID(1); id <= 4; id++ {
			if nodes[0].Groups.Get(id) == nil {
				leftGroup = id
			} else if nodes[1].Groups.Get(id) != nil {
				sharedGroup = id
			}
		}
		nodetest.Await(t, "the replica that moved to be removed", func() bool { return nodes[0].Cluster.HasLeft(uint64(leftGroup)) })
		for _, n := range slices.Backward(nodes) {
			n.Stop()
		}

		one, two := nodetest.Start(t, configs[0]), nodetest.Start(t, configs[1])
		nodetest.Await(t, "the group to open", func() bool { return one.Groups.Get(sharedGroup) != nil && two.Groups.Get(sharedGroup) != nil })
		one.TakeLeadership(sharedGroup, two)
		if got := one.Broker.View().Group(sharedGroup).Replicas; len(got) != 1 {
			t.Fatalf("the View has the replicas %v, want those of the snapshot", got)
		}
		nodetest.Await(t, "the follower to catch up", func() bool { return one.Groups.CaughtUp(t.Context(), sharedGroup, two.Cluster.ID()) })
		if err := one.RaftMembers.Reconcile(t.Context(), groups.PlacementConfig{MoveAfter: time.Hour}); err == nil {
			t.Error("the leader reports no error, although it cannot confirm its metadata")
		}
		if servers, _, err := one.Groups.Get(sharedGroup).Servers(); err != nil || len(servers) != 3 {
			t.Errorf("the group has the members %v (%v), want three", servers, err)
		}
		if !one.Cluster.HasLeft(uint64(leftGroup)) {
			t.Errorf("the node has created a replica of group %d, which it had left", leftGroup)
		}
	})
}
