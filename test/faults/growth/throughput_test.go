package growth

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	queues   = "16"
	loadTime = "8s"
	rounds   = 9
	// minThroughputRatio is the fraction of the bootstrapped cluster's throughput that the grown cluster must
	// reach. It is below 1 because they are measured at different times.
	minThroughputRatio = 0.85
)

// Queues that were declared on the first node of a cluster use all nodes once it has grown.
func TestGrownClusterMatchesBootstrappedThroughput(t *testing.T) {
	grown := harness.New(t, 3)
	grown.Node(1).Flags("--join", "", "--bootstrap-expect", "1")
	grown.Node(1).Start()
	grown.WaitAlive(1)
	ctl(t, grown, "await_startup")
	runBench(t, grown.URLs()[:1], "--time", "1s")
	for i := 2; i <= 3; i++ {
		grown.Node(i).Flags("--join", grown.Node(1).Cluster(), "--bootstrap-expect", "0")
		grown.Node(i).Start()
	}
	awaitBalanced(t, grown, 3)
	awaitQueuesBalanced(t, grown)

	bootstrapped := harness.Start(t, 3)
	runBench(t, bootstrapped.URLs(), "--time", "1s")
	var grownRates, bootstrappedRates []float64
	for range rounds {
		grownRates = append(grownRates, runBench(t, grown.URLs(), "--time", loadTime))
		bootstrappedRates = append(bootstrappedRates, runBench(t, bootstrapped.URLs(), "--time", loadTime))
	}
	slices.Sort(grownRates)
	slices.Sort(bootstrappedRates)
	got, want := grownRates[rounds/2], bootstrappedRates[rounds/2]
	t.Logf("%s queues: %.0f msg/s on the grown cluster, %.0f on the bootstrapped cluster", queues, got, want)
	if got < minThroughputRatio*want {
		t.Errorf("throughput ratio = %.2f, below the minimum", got/want)
	}
}

// awaitQueuesBalanced waits until the groups' queue counts differ by at most one.
func awaitQueuesBalanced(t *testing.T, c *harness.Cluster) {
	t.Helper()
	start := time.Now()
	for ; time.Since(start) < balanceTimeout; load.Pause(t.Context(), pollInterval) {
		out, err := c.Node(1).Ctl("list_queues", "--silent", "group")
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		count := map[string]int{}
		for group := range strings.FieldsSeq(string(out)) {
			count[group]++
		}
		minCount, maxCount := 16, 0
		for _, n := range count {
			minCount, maxCount = min(minCount, n), max(maxCount, n)
		}
		if len(count) >= 6 && maxCount <= minCount+1 {
			t.Logf("queues are spread after %v: %v", time.Since(start).Round(time.Second), count)
			return
		}
	}
	t.Fatal("queues were not rebalanced")
}

// runBench runs warren bench on all queues and returns the messages consumed per second.
func runBench(t *testing.T, urls []string, extraArgs ...string) float64 {
	t.Helper()
	args := append([]string{"bench", "--json", "--keep", "--queues", queues, "--publishers", queues, "--consumers", queues, "--url", strings.Join(urls, ",")}, extraArgs...)
	out, err := exec.Command(harness.Binary(t), args...).Output()
	var r struct {
		Consumed uint64
		Seconds  float64
	}
	if err == nil {
		err = json.Unmarshal(out, &r)
	}
	if err != nil || r.Consumed == 0 {
		t.Fatalf("warren bench consumed nothing: %v\n%s", err, out)
	}
	return float64(r.Consumed) / r.Seconds
}
