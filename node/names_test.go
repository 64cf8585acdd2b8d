package node

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"warren/cluster/clustertest"
	"warren/fsm/meta"
	"warren/node/groups"
)

// awaitNameRefusal waits until one of the nodes exits because its name is in use, and returns the others.
func awaitNameRefusal(t *testing.T, nodes ...*testNode) (others []*testNode) {
	t.Helper()
	refusedIndex := -1
	await(t, "a node to be refused", func() bool {
		if !slices.ContainsFunc(nodes, func(r *testNode) bool { return r.reporter.Ready() != nil }) {
			t.Fatal("all nodes were admitted")
		}
		refusedIndex = slices.IndexFunc(nodes, func(r *testNode) bool { return len(r.runErr) > 0 })
		return refusedIndex >= 0
	})
	r := nodes[refusedIndex]
	err := <-r.runErr
	close(r.runErr)
	if err == nil || !strings.Contains(err.Error(), `the name "`+r.cfg.Name+`" is already used`) || !strings.Contains(err.Error(), "--name") {
		t.Fatalf("the node exited with %v, want an error that its name is in use", err)
	}
	return slices.Delete(slices.Clone(nodes), refusedIndex, refusedIndex+1)
}

func TestJoinRejectedWithNameOfRunningMember(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		var cfg Config
		for _, name := range []string{"one", "two"} { // the metadata leader, and a follower
			cfg = joinConfig(t, name, two)
			awaitNameRefusal(t, start(t, cfg))
		}
		if servers, _, err := one.groups.Get(groups.Metadata).Servers(); err != nil || len(servers) != 2 {
			t.Errorf("members = %v, %v; want 2", servers, err)
		}
		cfg.Name = "three" // as the error advises, with the same data directory
		start(t, cfg).awaitReady()
	})
}

func TestConcurrentJoinsWithSameName(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		a, b := joinConfig(t, "twin", one), joinConfig(t, "twin", one)
		awaitNameRefusal(t, start(t, a), start(t, b))[0].awaitReady()
	})
}

func TestInitialNodesWithSameName(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configs := bootstrapConfigs(t, "twin", "twin", "other")
		twins := []*testNode{start(t, configs[0]), start(t, configs[1])}
		other := start(t, configs[2])
		admitted := awaitNameRefusal(t, twins...)[0]
		cfg := configs[1-slices.Index(twins, admitted)]
		cfg.Name = "renamed"
		for _, n := range []*testNode{start(t, cfg), admitted, other} {
			n.awaitReady()
		}
	})
}

func TestJoinWithNameOfDownMember(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 1; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		two := start(t, configure(joinConfig(t, "two", one))).awaitReady()
		oldNode := start(t, configure(joinConfig(t, "three", one))).awaitReady()
		all := []*testNode{one, two, oldNode}
		await(t, "three voters", func() bool { return len(voters(t, all, groups.Metadata)) == 3 && len(voters(t, all, 1)) == 3 })
		oldNode.stop()
		log := new(clustertest.LogBuffer)
		replacement := startWith(t, configure(joinConfig(t, "three", one)), func(n *Node) { n.members.Log = slog.New(slog.NewTextHandler(log, nil)) }).awaitReady()
		const advice = "warren ctl forget_cluster_node three"
		await(t, "the advice in the status and the log", func() bool { return strings.Contains(statusWarnings(t, one), advice) && log.Has(advice) })
		replacement.members.WarnOfReplaced()
		if count := strings.Count(log.String(), advice); count != 1 {
			t.Errorf("the advice was logged %d times, want once", count)
		}

		// The old node returns. An existing member always starts, whatever its name.
		oldNode = start(t, oldNode.cfg).awaitReady()
		await(t, "a warning about the shared name", func() bool { return slices.Equal(one.members.SharedNames(), []string{"three"}) })
		oldNode.stop()
		await(t, "the old node to be removed by its name", func() bool { return one.members.ForgetNode(t.Context(), "three") == nil })
		if slices.ContainsFunc(one.broker.View().Nodes(), func(m *meta.Node) bool { return string(m.ID) == oldNode.cluster.ID() }) {
			t.Error("the wrong node was removed")
		}
	})
}
