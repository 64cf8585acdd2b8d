package failover

import (
	"os"
	"testing"
	"time"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// If one node led all groups, its failure would interrupt all queues.
func TestNewClusterBalancesLeaders(t *testing.T) {
	c := harness.Start(t, 3)
	st, err := c.Status(1)
	if err != nil {
		t.Fatal(err)
	}
	leads := map[string]int{}
	for _, g := range st.Groups {
		if g.ID != 0 { // the metadata
			leads[g.Leader]++
		}
	}
	for _, m := range st.Members {
		if want := (len(st.Groups) - 1) / len(st.Members); leads[m.ID] != want {
			t.Errorf("%s leads %d groups, want %d; all: %v", m.Name, leads[m.ID], want, leads)
		}
	}
}

func TestFailover(t *testing.T) {
	c := harness.Start(t, 3)
	timed := func(do func(*harness.Node)) func(int) time.Time {
		return func(node int) time.Time {
			began := time.Now()
			do(c.Node(node))
			return began
		}
	}
	start := func(node int) { c.Node(node).Start() }
	ctl := func(n *harness.Node, command string) {
		if out, err := n.Ctl(command); err != nil {
			t.Errorf("ctl %s: %v\n%s", command, err, out)
		}
	}
	for _, f := range []Fault{
		{Name: "kill -9", Do: timed((*harness.Node).Kill), Undo: start, Half: 40 * time.Millisecond, All: 200 * time.Millisecond},
		{Name: "SIGSTOP", Do: timed((*harness.Node).Pause), Undo: func(node int) { c.Node(node).Resume() }, Half: 1500 * time.Millisecond, All: 2 * time.Second},
		{Name: "SIGTERM", Graceful: true, Do: timed((*harness.Node).Stop), Undo: start, Half: 20 * time.Millisecond, All: 200 * time.Millisecond},
		{Name: "ctl drain", Graceful: true, Do: timed(func(n *harness.Node) { ctl(n, "drain") }), Undo: func(node int) { ctl(c.Node(node), "revive") }, Half: 20 * time.Millisecond, All: 200 * time.Millisecond},
	} {
		Measure(t, c, f)
	}
}
