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
	threads    map[string]*os.File // their schedstat files, by ID; opening one costs far more than reading it
	processors float64
	waited     time.Duration // at the last sample
}

func newScarcitySampler(threadsDir string) *scarcitySampler {
	s := &scarcitySampler{threadsDir: threadsDir, threads: map[string]*os.File{}, processors: float64(runtime.GOMAXPROCS(0))}
	s.waited = s.readRunQueueTime()
	return s
}

func (s *scarcitySampler) scarcity() float64 { return math.Float64frombits(s.latest.Load()) }

// sample takes the process's load in CPUs, and the time since the last call.
func (s *scarcitySampler) sample(load float64, elapsed time.Duration) {
	before := s.waited
	s.waited = s.readRunQueueTime()
	byWait := positionBetween((s.waited-before).Seconds()/elapsed.Seconds(), waitPlentiful, waitScarce)
	byUse := positionBetween(load/s.processors, usePlentiful, useScarce)
	s.latest.Store(math.Float64bits(max(byWait, byUse)))
}

// positionBetween returns 0 up to low, and rises to 1 at high.
func positionBetween(value, low, high float64) float64 { return max(0, min((value-low)/(high-low), 1)) }

// readRunQueueTime returns how long the threads have waited for a CPU, or 0 if the system does not report it.
func (s *scarcitySampler) readRunQueueTime() (total time.Duration) {
	s.openNewThreads()
	var text [128]byte
	for id, f := range s.threads {
		n, _ := f.ReadAt(text[:], 0)
		fields := strings.Fields(string(text[:n]))
		if len(fields) > 1 {
			nanoseconds, _ := strconv.ParseInt(fields[1], 10, 64)
			total += time.Duration(nanoseconds)
		}
		hasEnded := n == 0
		if hasEnded || len(s.threads) > openThreadsMax {
			f.Close()
			delete(s.threads, id)
		}
	}
	return total
}

// openThreadsMax limits the file descriptors that stay open between samples.
const openThreadsMax = 16

func (s *scarcitySampler) openNewThreads() {
	threads, _ := os.ReadDir(s.threadsDir)
	for _, thread := range threads {
		if s.threads[thread.Name()] != nil {
			continue
		}
		f, err := os.Open(filepath.Join(s.threadsDir, thread.Name(), "schedstat"))
		if err == nil { // otherwise the thread has ended
			s.threads[thread.Name()] = f
		}
	}
}
