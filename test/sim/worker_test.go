package sim

import (
	"cmp"
	"os"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"warren/test/sim/cluster"
	"warren/test/sim/network"
	"warren/test/sim/queue/model"
	"warren/test/sim/search"
)

// The numbers that docs/develop/guarantees.md states.
const deadLettersKept, deadLettersFree = 512, 4096

// TestWorker is the main function of the processes that the other tests start.
func TestWorker(t *testing.T) {
	if !search.IsWorker() {
		t.Skip("runs only in a worker process")
	}
	search.Serve(func(job []byte) (result search.Result) {
		s, err := parseTrial(job)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(*testing.T) { result = s.run() })
		return result
	})
}

func (s clusterTrial) run() search.Result {
	c, err := cluster.Start(cluster.Config{Seed: s.Seed, Nodes: s.Nodes, Groups: s.Groups, Limits: s.Limits})
	if err != nil {
		return search.Result{Violations: []search.Violation{{Property: string(model.Progress), Text: err.Error()}}}
	}
	defer c.Stop()
	if s.LatencyMs > 0 {
		c.Impair(c, network.Impairment{Latency: time.Duration(s.LatencyMs) * time.Millisecond})
	}
	warren := model.Broker{
		Latency:         300 * time.Millisecond,
		DeadLettersKept: cmp.Or(s.Limits.RefusedMax, deadLettersKept),
		DeadLettersFree: cmp.Or(s.Limits.WithdrawnMax, deadLettersFree),
	}
	return Run(c, warren, s.Schedule, "vhost")
}

// workers is the number of worker processes: WORKERS, or one for each CPU.
func workers(t *testing.T) int { return envNumber(t, "WORKERS", runtime.GOMAXPROCS(0)) }

func newPool(t *testing.T) *search.Pool {
	if testing.Short() {
		t.Skip("starts processes")
	}
	pool := search.NewPool(workers(t), "-test.run=^TestWorker$", "-test.timeout=0")
	t.Cleanup(pool.Close)
	return pool
}

func envNumber(t *testing.T, name string, otherwise int) int {
	return env(t, name, otherwise, strconv.Atoi)
}

func envDuration(t *testing.T, name string, otherwise time.Duration) time.Duration {
	return env(t, name, otherwise, time.ParseDuration)
}

func env[T any](t *testing.T, name string, otherwise T, parse func(string) (T, error)) T {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	value, err := parse(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return value
}
