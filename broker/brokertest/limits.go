package brokertest

import (
	"testing"
	"testing/synctest"

	"warren/broker"
	"warren/internal/budget"
	"warren/internal/longtest"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/internal/tuning"
)

// AwaitAlarm waits until n sees the given alarm state of another node.
func (n *Node) AwaitAlarm(t *testing.T, alarmedNode *Node, want string) {
	t.Helper()
	testwait.For(t, "the alarm state", func() bool { return n.Alarm(alarmedNode.ID).Text == want })
}

// TinyMemory is a budget for bodies that a few hundred messages exceed.
const TinyMemory = 64 << 10

// AwaitPageOut waits until every node has paged out a chunk and is within its budget for bodies. A pager
// continues below its budget, so a test that needs an idle pager must run in simulated time.
func (h *Cluster) AwaitPageOut(t *testing.T) {
	t.Helper()
	for _, n := range h.Nodes {
		testwait.For(t, "bodies to be paged out", func() bool {
			st := n.Pager.Stats()
			return st.HotBytes <= st.BudgetBytes && st.ChunksOut > 0
		})
	}
	if simtime.Active() {
		synctest.Wait()
	}
}

// Iterations returns n, or less in short mode.
func Iterations(n int) int {
	if !longtest.Enabled() {
		return n / 4
	}
	return n
}

// WithLimits runs a test on three nodes with the same limits and two groups.
func WithLimits(t *testing.T, l tuning.Limits, test func(t *testing.T, h *Cluster)) {
	t.Helper()
	RunSimulated(t, func(t *testing.T) {
		h := BuildCluster(t, 3, 2, int64(tuning.Lower(l.BodyMemoryBytes, 1<<20)), func(_ int, o *broker.Options) { o.Limits = l })
		h.AwaitLeaders(t)
		test(t, h)
	})
}

// SmallWindowBytes is the flow-control window of a node with a small memory account for deliveries.
const SmallWindowBytes = 1 << 20

// LimitDeliveries gives all nodes a small memory account for deliveries. The test's sinks reserve nothing
// from it.
func (h *Cluster) LimitDeliveries() {
	for _, n := range h.Nodes {
		n.Parts().Peers.Flow.Account = budget.NewAccount(SmallWindowBytes)
	}
}
