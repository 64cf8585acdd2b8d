package failover

import (
	"fmt"
	"os"
	"testing"
	"time"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// If one node led all groups, its failure would interrupt all queues. A node that starts late can miss its
// first elections, and then receives its share by transfers.
func TestNewClusterBalancesLeaders(t *testing.T) {
	c := harness.Start(t, 3)
	var problem string
	harness.Await(t, "each node leads the same number of groups", func() bool {
		problem = leaderImbalance(c)
		return problem == ""
	}, func() string { return problem })
}

// leaderImbalance describes a node that does not lead its share of the queue groups, or returns "".
func leaderImbalance(c *harness.Cluster) string {
	st, err := c.Status(1)
	if err != nil {
		return err.Error()
	}
	leaderCounts := map[string]int{}
	for _, g := range st.Groups {
		if g.ID != 0 { // the metadata
			leaderCounts[g.Leader]++
		}
	}
	for _, m := range st.Members {
		if want := (len(st.Groups) - 1) / len(st.Members); leaderCounts[m.ID] != want {
			return fmt.Sprintf("%s leads %d groups, want %d; all: %v", m.Name, leaderCounts[m.ID], want, leaderCounts)
		}
	}
	return ""
}

func TestFailover(t *testing.T) {
	c := harness.Start(t, 3)
	withStartTime := func(do func(*harness.Node)) func(int) time.Time {
		return func(node int) time.Time {
			startedAt := time.Now()
			do(c.Node(node))
			return startedAt
		}
	}
	start := func(node int) { c.Node(node).Start() }
	ctl := func(n *harness.Node, command string) {
		if out, err := n.Ctl(command); err != nil {
			t.Errorf("ctl %s: %v\n%s", command, err, out)
		}
	}
	for _, f := range []Fault{
		{Name: "kill -9", Inject: withStartTime((*harness.Node).Kill), Undo: start, MedianGoal: 40 * time.Millisecond, MaxGoal: 200 * time.Millisecond},
		{Name: "SIGSTOP", Inject: withStartTime((*harness.Node).Pause), Undo: func(node int) { c.Node(node).Resume() }, MedianGoal: 1500 * time.Millisecond, MaxGoal: 2 * time.Second},
		{Name: "SIGTERM", Graceful: true, Inject: withStartTime((*harness.Node).Stop), Undo: start, MedianGoal: 20 * time.Millisecond, MaxGoal: 200 * time.Millisecond},
		{Name: "ctl drain", Graceful: true, Inject: withStartTime(func(n *harness.Node) { ctl(n, "drain") }), Undo: func(node int) { ctl(c.Node(node), "revive") }, MedianGoal: 20 * time.Millisecond, MaxGoal: 200 * time.Millisecond},
	} {
		Measure(t, c, f)
	}
}
