package lifecycle

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"warren/cluster/clustertest"
	"warren/fsm/meta"
	"warren/node"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/node/settings"
)

// awaitNameRefusal waits until one of the nodes exits because its name is in use, and returns the others.
func awaitNameRefusal(t *testing.T, nodes ...*nodetest.Node) (others []*nodetest.Node) {
	t.Helper()
	refusedIndex := -1
	nodetest.Await(t, "a node to be refused", func() bool {
		if !slices.ContainsFunc(nodes, func(r *nodetest.Node) bool { return r.Reporter.Ready() != nil }) {
			t.Fatal("all nodes were admitted")
		}
		refusedIndex = slices.IndexFunc(nodes, func(r *nodetest.Node) bool { return len(r.RunErr) > 0 })
		return refusedIndex >= 0
	})
	r := nodes[refusedIndex]
	err := <-r.RunErr
	close(r.RunErr)
	if err == nil || !strings.Contains(err.Error(), `the name "`+r.Config.Name+`" is already used`) || !strings.Contains(err.Error(), "--name") {
		t.Fatalf("the node exited with %v, want an error that its name is in use", err)
	}
	return slices.Delete(slices.Clone(nodes), refusedIndex, refusedIndex+1)
}

func TestJoinRejectedWithNameOfRunningMember(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		var cfg settings.Config
		for _, name := range []string{"one", "two"} { // the metadata leader, and a follower
			cfg = nodetest.JoinConfig(t, name, two)
			awaitNameRefusal(t, nodetest.Start(t, cfg))
		}
		if servers, _, err := one.Groups.Get(groups.Metadata).Servers(); err != nil || len(servers) != 2 {
			t.Errorf("members = %v, %v; want 2", servers, err)
		}
		cfg.Name = "three" // as the error advises, with the same data directory
		nodetest.Start(t, cfg).AwaitReady()
	})
}

func TestConcurrentJoinsWithSameName(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		a, b := nodetest.JoinConfig(t, "twin", one), nodetest.JoinConfig(t, "twin", one)
		awaitNameRefusal(t, nodetest.Start(t, a), nodetest.Start(t, b))[0].AwaitReady()
	})
}

func TestInitialNodesWithSameName(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configs := nodetest.BootstrapConfigs(t, "twin", "twin", "other")
		twins := []*nodetest.Node{nodetest.Start(t, configs[0]), nodetest.Start(t, configs[1])}
		other := nodetest.Start(t, configs[2])
		admitted := awaitNameRefusal(t, twins...)[0]
		cfg := configs[1-slices.Index(twins, admitted)]
		cfg.Name = "renamed"
		for _, n := range []*nodetest.Node{nodetest.Start(t, cfg), admitted, other} {
			n.AwaitReady()
		}
	})
}

func TestJoinWithNameOfDownMember(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 1; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		two := nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))).AwaitReady()
		oldNode := nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one))).AwaitReady()
		all := []*nodetest.Node{one, two, oldNode}
		nodetest.Await(t, "three voters", func() bool {
			return len(nodetest.Voters(t, all, groups.Metadata)) == 3 && len(nodetest.Voters(t, all, 1)) == 3
		})
		oldNode.Stop()
		log := new(clustertest.LogBuffer)
		replacement := nodetest.StartWith(t, configure(nodetest.JoinConfig(t, "three", one)), func(n *node.Parts) { n.Members.Log = slog.New(slog.NewTextHandler(log, nil)) }).AwaitReady()
		const advice = "warren ctl forget_cluster_node three"
		nodetest.Await(t, "the advice in the status and the log", func() bool { return strings.Contains(statusWarnings(t, one), advice) && log.Has(advice) })
		replacement.Members.WarnOfReplaced()
		if count := strings.Count(log.String(), advice); count != 1 {
			t.Errorf("the advice was logged %d times, want once", count)
		}

		// The old node returns. An existing member always starts, whatever its name.
		oldNode = nodetest.Start(t, *oldNode.Config).AwaitReady()
		nodetest.Await(t, "a warning about the shared name", func() bool { return slices.Equal(one.Members.SharedNames(), []string{"three"}) })
		oldNode.Stop()
		nodetest.Await(t, "the old node to be removed by its name", func() bool { return one.Members.ForgetNode(t.Context(), "three") == nil })
		if slices.ContainsFunc(one.Broker.View().Nodes(), func(m *meta.Node) bool { return string(m.ID) == oldNode.Cluster.ID() }) {
			t.Error("the wrong node was removed")
		}
	})
}
