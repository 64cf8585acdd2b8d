package growth

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/load"
)

// failoverMax is how long a confirm may take when nodes are killed. It tells a failover from a wait for the
// killed nodes, also on a busy machine. `make bench NAME=failover` measures the time.
const failoverMax = 6 * time.Second

// killAndRestart kills nodes at the same time, and restarts them after longer than failoverMax.
func killAndRestart(t *testing.T, c *harness.Cluster, nodes ...int) {
	for _, i := range nodes {
		c.Node(i).Kill()
	}
	load.Pause(t.Context(), 2*failoverMax)
	for _, i := range nodes {
		c.Node(i).Start()
	}
	c.WaitReady()
}

func TestAnyTwoOfFiveNodesFail(t *testing.T) {
	c := harness.Start(t, 5)
	w, flows := startLoad(t, c)
	for _, pair := range [][]int{{2, 3}, {4, 5}, {2, 4}, {3, 5}, {2, 5}, {3, 4}} {
		killAndRestart(t, c, pair...)
		load.Pause(t.Context(), 7*time.Second) // until leaderships have returned to the nodes
	}
	if wait := checkLoad(t, c, w, flows); wait > failoverMax {
		t.Errorf("a confirm took %v", wait)
	}
}

func TestZoneOfSixNodesFails(t *testing.T) {
	c := harness.New(t, 6, "--replicas", "3")
	for i := range 6 {
		c.Node(i+1).Flags("--zone", fmt.Sprint("zone", i/2))
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	w, flows := startLoad(t, c)
	for _, zone := range [][]int{{3, 4}, {5, 6}} {
		killAndRestart(t, c, zone...)
		load.Pause(t.Context(), 7*time.Second)
	}
	if wait := checkLoad(t, c, w, flows); wait > failoverMax {
		t.Errorf("a confirm took %v", wait)
	}
}

func TestReplicasChangeUnderLoadAndKills(t *testing.T) {
	c := harness.Start(t, 5, "--replicas", "3")
	w, flows := startLoad(t, c)
	for _, count := range []int{5, 3, 5, 3} {
		done := make(chan error, 1)
		go func() {
			out, err := c.Node(1).Ctl("set_replicas", fmt.Sprint(count))
			if err != nil {
				err = fmt.Errorf("%w: %s", err, out)
			}
			done <- err
		}()
		load.Pause(t.Context(), rand.N(4*time.Second))
		killAndRestart(t, c, 2+rand.IntN(4))
		if err := <-done; err != nil {
			t.Fatalf("set_replicas %d: %v", count, err)
		}
		st, err := c.Status(1)
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range st.Groups[1:] {
			if len(g.Replicas) != count {
				t.Errorf("group %d has %d replicas, want %d", g.ID, len(g.Replicas), count)
			}
		}
	}
	checkLoad(t, c, w, flows)
}
