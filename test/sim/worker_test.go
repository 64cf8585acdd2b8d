package sim

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"warren/test/sim/schedule"
	"warren/test/sim/scheduler"
	"warren/test/sim/search"
)

// TestWorker is the main function of the processes that the other tests start. It does nothing in any other process.
func TestWorker(t *testing.T) {
	if !search.IsWorker() {
		return
	}
	search.Serve(func(job []byte) (result search.Result) {
		s, err := schedule.Parse(job)
		if err != nil {
			t.Fatal(err)
		}
		scheduler.Run(t, s.Seed, s.Order, func() { result = Run(s) })
		return result
	})
}

// workerCount returns the number of worker processes: WORKERS, or one for each CPU.
func workerCount(t *testing.T) int { return envCount(t, "WORKERS", runtime.GOMAXPROCS(0)) }

func newPool(t *testing.T) *search.Pool {
	traffic := os.Getenv("TRAFFIC")
	if traffic != "" && (!filepath.IsAbs(traffic) || os.WriteFile(traffic, nil, 0o644) != nil) {
		t.Fatalf("TRAFFIC is %q, want the absolute path of a file that can be written", traffic)
	}
	return search.NewPool(workerCount(t), "-test.run=^TestWorker$", "-test.timeout=0")
}

func envNumber(t *testing.T, name string, fallback int) int {
	return parseEnv(t, name, fallback, strconv.Atoi)
}

// envCount is envNumber for a variable with which 0 would check nothing.
func envCount(t *testing.T, name string, fallback int) int {
	count := envNumber(t, name, fallback)
	if count < 1 {
		t.Fatalf("%s is %d, want at least 1", name, count)
	}
	return count
}

func envDuration(t *testing.T, name string, fallback time.Duration) time.Duration {
	return parseEnv(t, name, fallback, time.ParseDuration)
}

func parseEnv[T any](t *testing.T, name string, fallback T, parse func(string) (T, error)) T {
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	value, err := parse(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return value
}
