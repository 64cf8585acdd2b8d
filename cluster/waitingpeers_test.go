package cluster

import (
	"slices"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
)

// TestAFrameThatIsTooLongFailsAlone: whoever sends it hears so, on whichever side
// it is noticed, and the connection serves the others.

// TestAReplicaThatOpensLateGetsAllThatItLacks, which takes several requests.
func TestAReplicaThatOpensLateGetsAllThatItLacks(t *testing.T) {
	nodes := three(t, nil)
	meshed(t, nodes)
	open := func(n *node) *raftgroup.Group {
		g, err := n.OpenGroup(1, &ledger{}, raftgroup.Options{Bootstrap: nodes[0].formed(t).Founders})
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	groups := map[*node][]*raftgroup.Group{nodes[0]: {open(nodes[0])}, nodes[1]: {open(nodes[1])}}
	at := leaderOf(t, nodes[:2], groups, 0)
	body := string(make([]byte, 4<<20))
	for range 3 {
		if _, err := proposeTo(groups[at][0], body); err != nil {
			t.Fatal(err)
		}
	}
	clustertest.Eventually(t, "the late one is asked for it", func() bool {
		nodes[2].waitingPeers.mu.Lock()
		defer nodes[2].waitingPeers.mu.Unlock()
		return slices.Contains(nodes[2].waitingPeers.byGroup[1], at.id)
	})
	late := open(nodes[2])
	clustertest.Eventually(t, "it has everything", func() bool { return late.AppliedIndex() >= groups[at][0].AppliedIndex() })
}
