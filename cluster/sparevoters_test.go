package cluster

import (
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

func TestFlushBringsSpareVoterUpToDate(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, func(*Config) {})
		groups, _ := openGroups(t, nodes, 2)
		leader := groups[waitForLeader(t, nodes, groups, 1)][1]
		lags := func(n *node) bool { return groups[n][1].LastIndex() < leader.LastIndex() }
		for attempt := 0; !slices.ContainsFunc(nodes, lags); attempt++ {
			if attempt == 100 {
				t.Fatal("no follower is spare")
			}
			commitEntries(t, leader, 1)
			clustertest.Pause(20 * time.Millisecond)
		}
		spare, began := nodes[slices.IndexFunc(nodes, lags)], time.Now()
		spare.FlushSpareVoters(t.Context())
		if lags(spare) || time.Since(began) > 50*time.Millisecond {
			t.Errorf("after %s, the spare voter lags: %v", time.Since(began), lags(spare))
		}
	})
}
