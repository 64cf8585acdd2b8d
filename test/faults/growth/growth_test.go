// Package growth tests growing a cluster from one node to five under load, shrinking it to three, and changing
// its number of replicas. It uses only AMQP clients, operator commands and the harness.
package growth

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/harness/past"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const (
	balanceTimeout = time.Minute // for replicas and leaders to be spread over all nodes
	pollInterval   = 200 * time.Millisecond
)

func TestGrowAndShrinkUnderLoad(t *testing.T) {
	c := harness.New(t, 5)
	c.Node(1).Flags("--join", "", "--bootstrap-expect", "1")
	for i := 2; i <= 5; i++ {
		c.Node(i).Flags("--join", c.Node(1).Cluster(), "--bootstrap-expect", "0")
	}
	c.Node(1).Start()
	c.WaitAlive(1)
	ctl(t, c, "await_startup")

	w, flows := startLoad(t, c)
	growCluster(t, c, 3)
	growCluster(t, c, 5)
	for i := 5; i > 3; i-- {
		start := time.Now()
		c.Node(i).AllowExit()
		ctl(t, c, "shrink", c.Node(i).Name())
		c.Node(i).AwaitExit()
		t.Logf("%s has left after %v", c.Node(i).Name(), time.Since(start).Round(time.Second))
	}
	awaitBalanced(t, c, 3)

	checkLoad(t, c, w, flows)
}

// startLoad starts clients at node 1, which the tests never stop.
func startLoad(t *testing.T, c *harness.Cluster) (*load.Workload, []load.Flow) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	w := load.NewWorkload(t, c.URLs()[:1], &past.Record{}, "growth.", seed)
	flows := append(w.Flows(), load.Flow{Queue: "flood", Period: 20 * time.Millisecond, Burst: 20, Prefetch: 250})
	if err := w.Declare(flows); err != nil {
		t.Fatal(err)
	}
	w.Begin(flows)
	load.Pause(t.Context(), time.Second)
	return w, flows
}

// checkLoad stops the clients, checks that no confirmed message was lost, and returns the longest wait for a
// confirm.
func checkLoad(t *testing.T, c *harness.Cluster, w *load.Workload, flows []load.Flow) time.Duration {
	w.StopPublishing()
	w.Drain(func() (api.Status, error) { return c.Status(1) })
	w.StopConsuming()
	w.CheckDeclared()
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.Check(flows, func(*load.Message, *load.Delivery, *load.Delivery) bool { return true })
	w.Report(t)
	slowest := w.SlowestConfirmed()
	wait := slowest.ConfirmedAt.Sub(slowest.SentAt).Round(time.Millisecond)
	t.Logf("%d messages confirmed; the longest wait for a confirm was %v", w.ConfirmedCount(), wait)
	return wait
}

func ctl(t *testing.T, c *harness.Cluster, args ...string) {
	t.Helper()
	if out, err := c.Node(1).Ctl(args...); err != nil {
		t.Fatalf("ctl %v: %v\n%s", args, err, out)
	}
}

func growCluster(t *testing.T, c *harness.Cluster, nodes int) {
	t.Helper()
	st, err := c.Status(1)
	if err != nil {
		t.Fatal(err)
	}
	for i := len(st.Members) + 1; i <= nodes; i++ {
		c.Node(i).Start()
	}
	awaitBalanced(t, c, nodes)
}

// awaitBalanced waits until each group has three replicas, and replicas and leaders are evenly distributed.
func awaitBalanced(t *testing.T, c *harness.Cluster, nodes int) {
	t.Helper()
	start, summary := time.Now(), ""
	for ; time.Since(start) < balanceTimeout; load.Pause(t.Context(), pollInterval) {
		st, err := c.Status(1)
		if err != nil {
			t.Fatal(err)
		}
		var balanced bool
		if summary, balanced = checkBalance(st, nodes); balanced {
			t.Logf("%d nodes after %v: %s", nodes, time.Since(start).Round(time.Second), summary)
			return
		}
	}
	t.Fatalf("%d nodes are not balanced after %v: %s", nodes, balanceTimeout, summary)
}

func checkBalance(st api.Status, nodes int) (summary string, balanced bool) {
	replicas, leaders := map[string]int{}, map[string]int{}
	groups, replicated := 0, true
	for _, g := range st.Groups {
		if g.ID == 0 {
			continue
		}
		groups++
		leaders[g.Leader]++
		replicated = replicated && len(g.Replicas) == min(3, nodes)
		for _, r := range g.Replicas {
			replicas[r]++
		}
	}
	balanced = replicated && len(st.Members) == nodes && groups >= 2*nodes
	for _, m := range st.Members {
		summary += fmt.Sprintf("%s has %d and leads %d; ", m.Name, replicas[m.ID], leaders[m.ID])
		balanced = balanced && withinOneOfMean(replicas[m.ID], min(3, nodes)*groups, nodes) && isRoundedMean(leaders[m.ID], groups, nodes)
	}
	return fmt.Sprintf("%d groups; %s", groups, summary), balanced
}

// withinOneOfMean reports whether share differs from total/nodes by at most one.
func withinOneOfMean(share, total, nodes int) bool {
	return share >= total/nodes-1 && share*nodes <= total+nodes
}

// isRoundedMean reports whether share is total/nodes, rounded up or down.
func isRoundedMean(share, total, nodes int) bool {
	return share >= total/nodes && share*nodes < total+nodes
}
