package sim

import (
	"os"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

// TestWorker is the main function of the processes that the other tests start.
func TestWorker(t *testing.T) {
	if !search.IsWorker() {
		t.Skip("runs only in a worker process")
	}
	search.Serve(func(job []byte) (result search.Result) {
		s, err := schedule.Parse(job)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(*testing.T) { result = Run(s) })
		return result
	})
}

// workers returns the number of worker processes: WORKERS, or one for each CPU.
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
