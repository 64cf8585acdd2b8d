package server

import (
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// CPU time is scarce if this process uses up its processors, or if its threads wait for the kernel to run them. The
// load of the host does not count: other programs and a quota matter only as far as they make this process wait.
const (
	usePlentiful, useScarce   = 0.3, 0.7 // shares of the processors
	waitPlentiful, waitScarce = 0.1, 0.4 // seconds of waiting per second
)

// scarcitySampler implements settings.Config.CPUScarcity. Only scarcity is safe for concurrent use.
type scarcitySampler struct {
	latest     atomic.Uint64 // the bits of a float64
	threadsDir string
	processors float64
	waited     time.Duration // at the last sample
}

func newScarcitySampler(threadsDir string) *scarcitySampler {
	return &scarcitySampler{threadsDir: threadsDir, processors: float64(runtime.GOMAXPROCS(0)), waited: readRunQueueTime(threadsDir)}
}

func (s *scarcitySampler) scarcity() float64 { return math.Float64frombits(s.latest.Load()) }

// sample takes the process's load in CPUs, and the time since the last call.
func (s *scarcitySampler) sample(load float64, elapsed time.Duration) {
	before := s.waited
	s.waited = readRunQueueTime(s.threadsDir)
	byWait := positionBetween((s.waited-before).Seconds()/elapsed.Seconds(), waitPlentiful, waitScarce)
	byUse := positionBetween(load/s.processors, usePlentiful, useScarce)
	s.latest.Store(math.Float64bits(max(byWait, byUse)))
}

// positionBetween returns 0 up to low, and rises to 1 at high.
func positionBetween(value, low, high float64) float64 { return max(0, min((value-low)/(high-low), 1)) }

// readRunQueueTime returns how long the threads have waited for a CPU, or 0 if the system does not report it.
func readRunQueueTime(threadsDir string) (total time.Duration) {
	threads, _ := os.ReadDir(threadsDir)
	for _, thread := range threads {
		text, _ := os.ReadFile(filepath.Join(threadsDir, thread.Name(), "schedstat")) // the thread may have ended
		fields := strings.Fields(string(text))
		if len(fields) > 1 {
			nanoseconds, _ := strconv.ParseInt(fields[1], 10, 64)
			total += time.Duration(nanoseconds)
		}
	}
	return total
}
