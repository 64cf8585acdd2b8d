package cluster

import (
	"slices"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
)

// A replica that opens its group late catches up, even if that takes several requests.
func TestLateReplicaCatchesUp(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		open := func(n *node) *raftgroup.Group {
			g, err := n.OpenGroup(1, &journal{}, raftgroup.Options{Bootstrap: nodes[0].waitFormed(t).InitialMembers})
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		groups := map[*node][]*raftgroup.Group{nodes[0]: {open(nodes[0])}, nodes[1]: {open(nodes[1])}}
		leader := waitForLeader(t, nodes[:2], groups, 0)
		body := string(make([]byte, 4<<20))
		for range 3 {
			if _, err := proposeTo(groups[leader][0], body); err != nil {
				t.Fatal(err)
			}
		}
		clustertest.Eventually(t, "the late node receives a request for the group", func() bool {
			nodes[2].waitingPeers.mu.Lock()
			defer nodes[2].waitingPeers.mu.Unlock()
			return slices.Contains(nodes[2].waitingPeers.byGroup[1], leader.id)
		})
		lateGroup := open(nodes[2])
		clustertest.Eventually(t, "the late replica has caught up", func() bool { return lateGroup.AppliedIndex() >= groups[leader][0].AppliedIndex() })
	})
}
