// Package growth has a cluster grow from one node to five under load, and shrink to three. It knows AMQP's
// client side, the commands of operators and the harness, and nothing inside a node.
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
	evenMax = time.Minute // for replicas and leaders to be spread over all nodes
	look    = 200 * time.Millisecond
)

func TestClientsNoticeNothingOfAClusterThatGrowsAndShrinks(t *testing.T) {
	c := harness.New(t, 5)
	c.Node(1).Flags("--join", "", "--bootstrap-expect", "1")
	for i := 2; i <= 5; i++ {
		c.Node(i).Flags("--join", c.Node(1).Cluster(), "--bootstrap-expect", "0")
	}
	c.Node(1).Start()
	c.WaitAlive(1)
	ctl(t, c, "await_startup")

	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	// Nothing is ever done to the node that has clients.
	w := load.NewWorld(t, c.URLs()[:1], &past.Record{}, "growth.", seed)
	flows := append(w.Flows(), load.Flow{Queue: "flood", Period: 20 * time.Millisecond, Burst: 20, Prefetch: 250})
	if err := w.Declare(flows); err != nil {
		t.Fatal(err)
	}
	w.Begin(flows)
	load.Pause(t.Context(), time.Second)

	grow(t, c, 3)
	grow(t, c, 5)
	for i := 5; i > 3; i-- {
		began := time.Now()
		c.Node(i).MayEnd()
		ctl(t, c, "shrink", c.Node(i).Name())
		c.Node(i).AwaitEnd()
		t.Logf("%s has left after %v", c.Node(i).Name(), time.Since(began).Round(time.Second))
	}
	awaitEven(t, c, 3)

	w.StopPublishing()
	w.Drain(func() (api.Status, error) { return c.Status(1) })
	w.StopConsuming()
	w.CheckDeclared()
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.Check(flows, func(*load.Message, *load.Delivery, *load.Delivery) bool { return true })
	w.Report(t)
	wait := w.LongestWait()
	t.Logf("%d messages confirmed; the longest wait for a confirm was %v", w.Confirmed(), wait.Confirmed.Sub(wait.Sent).Round(time.Millisecond))
}

func ctl(t *testing.T, c *harness.Cluster, args ...string) {
	t.Helper()
	if out, err := c.Node(1).Ctl(args...); err != nil {
		t.Fatalf("ctl %v: %v\n%s", args, err, out)
	}
}

// grow starts nodes until there are so many.
func grow(t *testing.T, c *harness.Cluster, nodes int) {
	t.Helper()
	st, err := c.Status(1)
	if err != nil {
		t.Fatal(err)
	}
	for i := len(st.Members) + 1; i <= nodes; i++ {
		c.Node(i).Start()
	}
	awaitEven(t, c, nodes)
}

// awaitEven waits until each group has three replicas, and each node its share of them and of the leaders.
func awaitEven(t *testing.T, c *harness.Cluster, nodes int) {
	t.Helper()
	began, seen := time.Now(), ""
	for ; time.Since(began) < evenMax; load.Pause(t.Context(), look) {
		st, err := c.Status(1)
		if err != nil {
			t.Fatal(err)
		}
		var even bool
		if seen, even = spread(st, nodes); even {
			t.Logf("%d nodes after %v: %s", nodes, time.Since(began).Round(time.Second), seen)
			return
		}
	}
	t.Fatalf("%d nodes are not even after %v: %s", nodes, evenMax, seen)
}

func spread(st api.Status, nodes int) (seen string, even bool) {
	replicas, leaders := map[string]int{}, map[string]int{}
	groups, whole := 0, true
	for _, g := range st.Groups {
		if g.ID == 0 {
			continue
		}
		groups++
		leaders[g.Leader]++
		whole = whole && len(g.Replicas) == min(3, nodes)
		for _, r := range g.Replicas {
			replicas[r]++
		}
	}
	even = whole && len(st.Members) == nodes && groups >= 2*nodes
	for _, m := range st.Members {
		seen += fmt.Sprintf("%s has %d and leads %d; ", m.Name, replicas[m.ID], leaders[m.ID])
		even = even && near(replicas[m.ID], min(3, nodes)*groups, nodes) && fair(leaders[m.ID], groups, nodes)
	}
	return fmt.Sprintf("%d groups; %s", groups, seen), even
}

// near is whether one share of all differs from the mean by at most one.
func near(share, all, nodes int) bool { return share >= all/nodes-1 && share*nodes <= all+nodes }

// fair is whether one share of all is the mean, or next to it if the mean is no whole number.
func fair(share, all, nodes int) bool { return share >= all/nodes && share*nodes < all+nodes }
