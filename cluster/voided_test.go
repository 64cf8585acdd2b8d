package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/cluster/transport"
	"warren/internal/elapsed"
)

// restartAll crashes all nodes and restarts the first count of them, with one group. tamper may change a
// node's data directory before that.
func restartAll(t testing.TB, nodes []*node, count int, tamper func(dir string)) (restarted []*node, groups map[*node][]*raftgroup.Group) {
	t.Helper()
	for _, n := range nodes {
		clustertest.Eventually(t, "the members' addresses to be saved", func() bool { return len(n.identity.Get().Members) == len(nodes)-1 })
	}
	for _, n := range nodes {
		n.crash(t)
	}
	for _, n := range nodes {
		n.stop(t)
	}
	for _, n := range nodes[:count] {
		cfg := n.cfg
		cfg.Listen = n.Advertised()
		tamper(cfg.DataDir)
		restarted = append(restarted, startNode(t, cfg, nil))
	}
	groups, _ = openGroups(t, restarted, 1)
	return restarted, groups
}

func noTamper(string) {}

// startLongPromiseGroup starts three nodes with a group whose voters withhold their votes for about half a
// minute after contact with a leader (transport.VotePromise).
func startLongPromiseGroup(t testing.TB) (nodes []*node, promiseDuration time.Duration) {
	t.Helper()
	const heartbeat = 40 * time.Second
	nodes = startThreeNodes(t, func(c *Config) { c.HeartbeatTimeout = heartbeat })
	waitConnected(t, nodes)
	groups, _ := openGroups(t, nodes, 1)
	waitForLeader(t, nodes, groups, 0)
	return nodes, transport.FractionOf(heartbeat, transport.PromiseFraction)
}

func TestFullRestartSkipsPromiseWait(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes, promiseDuration := startLongPromiseGroup(t)
		begin := time.Now()
		nodes, groups := restartAll(t, nodes, len(nodes), noTamper)
		l := waitForLeader(t, nodes, groups, 0)
		if took := time.Since(begin); took >= promiseDuration {
			t.Errorf("election took %s, want less than the promise duration %s", took, promiseDuration)
		}
		// The election must still wait for a margin, because an old leader may have checked its lease just before
		// it confirmed the invalidation.
		if last, _ := l.priorLeases.confirmedBy(nil); time.Since(last) < transport.FractionOf(l.cfg.HeartbeatTimeout, transport.PromiseFraction-transport.LeaseFraction) {
			t.Errorf("a leader was elected only %s after the last confirmation", time.Since(last))
		}
	})
}

func TestVotesWithheldWhilePriorLeasePossible(t *testing.T) {
	for _, c := range []struct {
		name     string
		restarts int
		tamper   func(dir string)
	}{
		{"a node is down", 2, noTamper},
		{"an older build left no peer list", 3, func(dir string) { clustertest.Must(t, os.Remove(filepath.Join(dir, ackedPeersFile))) }},
		{"a non-member received responses", 3, func(dir string) {
			a, err := openAckedPeers(dir)
			clustertest.Must(t, err)
			clustertest.Must(t, a.add("0123456789abcdef"))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				nodes, _ := startLongPromiseGroup(t)
				nodes, groups := restartAll(t, nodes, c.restarts, c.tamper)
				for i, n := range nodes {
					other := nodes[(i+1)%len(nodes)].id
					clustertest.Eventually(t, "the other nodes confirm the invalidation", func() bool {
						return !slices.ContainsFunc(nodes, func(o *node) bool {
							_, confirmed := n.priorLeases.confirmedBy([]string{o.id})
							return o != n && !confirmed
						})
					})
					remaining := n.groups.transport(groups[n][0].ID()).Votes.Remaining(other)
					if remaining <= transport.FractionOf(n.cfg.HeartbeatTimeout, transport.PromiseFraction-transport.LeaseFraction) { // only this margin would remain if the prior leases had been released
						t.Errorf("%s may vote in %s, want the full promise", n.id, remaining)
					}
				}
			})
		})
	}
}

func TestInvalidateAcksAppliesToAllGroups(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		openGroups(t, nodes, 2)
		from, to := nodes[0], nodes[1]
		clustertest.Pause(time.Millisecond) // so that any earlier invalidation is before begin
		begin := elapsed.Now()
		if _, err := from.Call(t.Context(), to.id, rpc.KindInvalidateAcks.Number(), nil); err != nil {
			t.Fatal(err)
		}
		for _, tr := range to.groups.allTransports() {
			if begin.After(tr.AcksInvalidatedAt(from.id)) {
				t.Errorf("group %d: acks were not invalidated", tr.Group)
			}
		}
	})
}

func TestFailedCallDoesNotConfirmInvalidation(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodesWith(t, func(c *Config) { c.HeartbeatTimeout = time.Minute }, func(c *Cluster) { c.handlers.OnCall(rpc.KindInvalidateAcks.Number(), nil) })
		waitConnected(t, nodes)
		n, olderID := nodes[0], nodes[1].id
		n.priorLeases.requestInvalidation(t.Context(), olderID)
		if _, confirmed := n.priorLeases.confirmedBy([]string{olderID}); confirmed {
			t.Error("an unknown-call error counted as a confirmation")
		}
	})
}
