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
)

// restartAll crashes nodes and starts some of them again, with one group. Before that,
// harm may change a node's data directory.
func restartAll(t *testing.T, nodes []*node, again int, harm func(dir string)) (back []*node, groups map[*node][]*raftgroup.Group) {
	t.Helper()
	for _, n := range nodes {
		clustertest.Eventually(t, "addresses saved", func() bool { return len(n.identity.Get().Members) == len(nodes)-1 })
	}
	for _, n := range nodes {
		n.crash(t)
	}
	for _, n := range nodes {
		n.stop(t)
	}
	for _, n := range nodes[:again] {
		cfg := n.cfg
		cfg.Listen = n.Advertised()
		harm(cfg.DataDir)
		back = append(back, start(t, cfg, nil))
	}
	groups, _ = openGroups(t, back, 1)
	return back, groups
}

func noHarm(string) {}

// oneGroup is three nodes with a group whose promises last for half a minute.
func oneGroup(t *testing.T) (nodes []*node, promised time.Duration) {
	t.Helper()
	const heartbeat = 40 * time.Second
	nodes = three(t, func(c *Config) { c.HeartbeatTimeout = heartbeat })
	meshed(t, nodes)
	groups, _ := openGroups(t, nodes, 1)
	leaderOf(t, nodes, groups, 0)
	return nodes, transport.Share(heartbeat, transport.PromiseShare)
}

func TestAfterARestartOfAllNodesNobodyWaitsForALeaseThatNobodyHas(t *testing.T) {
	t.Parallel() // it waits most of its time
	nodes, promised := oneGroup(t)
	begin := time.Now()
	nodes, groups := restartAll(t, nodes, len(nodes), noHarm)
	l := leaderOf(t, nodes, groups, 0)
	if took := time.Since(begin); took >= promised {
		t.Errorf("a leader after %s, and promises last %s", took, promised)
	}
	// Somebody may have looked at his lease just before.
	if last, _ := l.priorLeases.confirmedBy(nil); time.Since(last) < transport.Share(l.cfg.HeartbeatTimeout, transport.PromiseShare-transport.LeaseShare) {
		t.Errorf("a leader %s after the last word", time.Since(last))
	}
}

func TestVotesAreHeldBackWhileSomebodyMayHaveALeaseByThem(t *testing.T) {
	t.Parallel() // it waits most of its time
	for _, c := range []struct {
		name  string
		again int
		harm  func(dir string)
	}{
		{"a node is away", 2, noHarm},
		{"an older build has written nobody down", 3, func(dir string) { clustertest.Must(t, os.Remove(filepath.Join(dir, ackedPeersFile))) }},
		{"a node that the log does not name got answers", 3, func(dir string) {
			a, err := openAckedPeers(dir)
			clustertest.Must(t, err)
			clustertest.Must(t, a.add("0123456789abcdef"))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			nodes, _ := oneGroup(t)
			nodes, groups := restartAll(t, nodes, c.again, c.harm)
			for i, n := range nodes {
				other := nodes[(i+1)%len(nodes)].id
				clustertest.Eventually(t, "the others' word", func() bool {
					return !slices.ContainsFunc(nodes, func(o *node) bool {
						_, said := n.priorLeases.confirmedBy([]string{o.id})
						return o != n && !said
					})
				})
				left := n.groups.transport(groups[n][0].ID()).Votes.Left(other)
				if left <= transport.Share(n.cfg.HeartbeatTimeout, transport.PromiseShare-transport.LeaseShare) { // as if all had said so
					t.Errorf("%s may vote in %s", n.id, left)
				}
			}
		})
	}
}

func TestWhoIsAskedCountsNoAnswerInAnyGroup(t *testing.T) {
	nodes := three(t, nil)
	meshed(t, nodes)
	openGroups(t, nodes, 2)
	from, asked := nodes[0], nodes[1]
	begin := time.Now()
	if _, err := from.Call(t.Context(), asked.id, rpc.KindVoid, nil); err != nil {
		t.Fatal(err)
	}
	for _, tr := range asked.groups.allTransports() {
		if tr.VoidedAt(from.id).Before(begin) {
			t.Errorf("group %d: answers count", tr.Group)
		}
	}
}

func TestABuildThatDoesNotKnowTheQuestionHasNotSaidSo(t *testing.T) {
	nodes := threeWith(t, func(c *Config) { c.HeartbeatTimeout = time.Minute }, func(c *Cluster) { c.handlers.On(rpc.KindVoid, nil) })
	meshed(t, nodes)
	n, older := nodes[0], nodes[1].id
	n.priorLeases.requestInvalidation(t.Context(), older)
	if _, said := n.priorLeases.confirmedBy([]string{older}); said {
		t.Error("its refusal counts as its word")
	}
}
