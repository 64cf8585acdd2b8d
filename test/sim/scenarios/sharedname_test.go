package scenarios

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/cluster"
)

// simulateSharedName restarts all members under one name, as when they lose their setting and have one host name. Only
// a new node is refused for its name.
func simulateSharedName(t *testing.T, nodes int, replaceLost string, test func(volumeFixture)) {
	skipIfShort(t, "restarts each node of a cluster")
	var isRenamed atomic.Bool
	configure := func(cfg *settings.Config) {
		cfg.ReplaceLost = replaceLost == "auto"
		if isRenamed.Load() {
			cfg.Name = "shared"
		}
	}
	simulateVolumesOf(t, cluster.Config{Nodes: nodes, Replicas: 3, Configure: configure}, func(f volumeFixture) {
		isRenamed.Store(true)
		for n := 1; n <= nodes; n++ {
			f.Kill(n)()
			f.awaitProbes(n)
		}
		test(f)
	})
}

func TestSharedNameMovesNoReplicas(t *testing.T) {
	simulateSharedName(t, 5, "manual", func(f volumeFixture) {
		before := f.statusOf(1).Groups
		f.Kill(5)
		<-time.After(10 * time.Second)
		for i, g := range f.statusOf(1).Groups {
			if !slices.Equal(g.Replicas, before[i].Replicas) {
				f.t.Errorf("group %d moved from %v to %v", g.ID, before[i].Replicas, g.Replicas)
			}
		}
	})
}

func TestSharedNameKeepsNoNodeUnready(t *testing.T) {
	simulateSharedName(t, 5, "manual", func(f volumeFixture) {
		f.Kill(5)
		for n := 1; n <= 4; n++ {
			f.Kill(n)()
			f.awaitProbes(n)
		}
	})
}

func TestSharedNameRemovesNoMember(t *testing.T) {
	simulateSharedName(t, 3, "auto", func(f volumeFixture) {
		id := f.statusOf(3).NodeID
		f.Kill(3)
		<-time.After(40 * time.Second)
		if !slices.ContainsFunc(f.statusOf(1).Members, func(m api.Member) bool { return m.ID == id }) {
			f.t.Error("the stopped node was removed, although no node has replaced it")
		}
	})
}
