package costs

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/cluster/await"
	"warren/mq"
	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// load has one publisher and one consumer for each durable queue.
type load struct {
	name       string
	queues     int
	size       int
	window     int
	interval   time.Duration // between the messages of a publisher; 0 for full load
	scattered  bool          // intervals are random, and consumers use another node than their publishers
	args       mq.Table      // of the queues
	idleQueues int           // they remain, so this load comes last
}

var loads = []load{
	{name: "idle"},
	{name: "rate100", queues: 10, size: 1024, window: 256, interval: 100 * time.Millisecond},
	{name: "rate1000", queues: 10, size: 1024, window: 256, interval: 10 * time.Millisecond},
	{name: "random100", queues: 10, size: 1024, window: 256, interval: 100 * time.Millisecond, scattered: true},
	{name: "random1000", queues: 10, size: 1024, window: 256, interval: 10 * time.Millisecond, scattered: true},
	{name: "single", queues: 1, size: 1024, window: 1},
	{name: "one", queues: 1, size: 1024, window: 256},
	{name: "kept", queues: 1, size: 1024, window: 256, args: mq.Table{{Key: "x-keep-acknowledged", Value: "1h"}}},
	{name: "small", queues: 2, size: 64, window: 1024},
	{name: "fifty", queues: 50, size: 1024, window: 16},
	{name: "large", queues: 2, size: 64 << 10, window: 64},
	{name: "queues", idleQueues: 20_000},
}

// TestCosts is `make bench NAME=costs`. Without OLD it compares the build with itself, which shows the noise.
func TestCosts(t *testing.T) {
	exe, selected := harness.Binary(t), selectLoads(t)
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "3"))
	if err != nil || rounds < 3 {
		t.Fatal("ROUNDS must be at least 3")
	}
	sliceTime, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "1s"))
	must(t, err)
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // the clients should cost little beside the nodes
	clusters := []*cluster{startCluster(t, "this build", exe)}
	for old := range strings.SplitSeq(cmp.Or(os.Getenv("OLD"), exe), ",") {
		clusters = append(clusters, startCluster(t, old, harness.BinaryOf(t, old)))
	}
	await.For(t.Context(), settleTime)
	for _, l := range selected {
		t.Run(l.name, func(t *testing.T) {
			fmt.Print(formatTable(l.name, clusters, alternate(t, l, clusters, rounds, sliceTime)))
		})
	}
}

func selectLoads(t *testing.T) []load {
	if os.Getenv("SCENARIOS") == "" {
		return loads
	}
	names := strings.Split(os.Getenv("SCENARIOS"), ",")
	selected := slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return !slices.Contains(names, l.name) })
	if len(selected) != len(names) {
		t.Fatalf("SCENARIOS has an unknown name among %q; see docs/reference/benchmarks.md", names)
	}
	return selected
}

// settleTime lets new nodes finish their start and tune their runtime.
const settleTime = 6 * time.Second

// alternate returns the samples of each cluster, by round.
func alternate(t *testing.T, l load, clusters []*cluster, rounds int, sliceTime time.Duration) [][]sample {
	var clients []*clientSet
	for _, c := range clusters {
		c.declareIdleQueues(t, l.idleQueues)
		clients = append(clients, connectClients(t, c, l))
	}
	if l.idleQueues > 0 {
		await.For(t.Context(), 2*settleTime)
	}
	samples := make([][]sample, len(clusters))
	for round := range rounds {
		for _, i := range rand.Perm(len(clusters)) { // a fixed order could keep step with periodic work
			samples[i] = append(samples[i], clients[i].runSlice(uint64(round), sliceTime))
		}
	}
	return samples
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
