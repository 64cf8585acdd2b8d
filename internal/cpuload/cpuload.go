// Package cpuload measures how scarce CPU time is for this process. The result may change the timing of work,
// but never its outcome.
package cpuload

import (
	"bufio"
	"math"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"

	"warren/internal/cgroup"
)

// CPU time is plentiful up to the share usePlentiful of what is available, and scarce from useScarce on.
const usePlentiful, useScarce = 0.3, 0.7

// Sampler measures the scarcity of CPU time. Only Scarcity is safe for concurrent use.
type Sampler struct {
	scarcity    atomic.Uint64 // the bits of a float64
	proc        string
	cpus        float64 // available to the process
	idle, total uint64  // the machine's CPU time at the last sample, in ticks
}

// NewSampler returns a Sampler for the process's current limits.
func NewSampler() *Sampler { return newSampler("/proc", runtime.GOMAXPROCS(0)) }

func newSampler(proc string, processors int) *Sampler {
	s := &Sampler{proc: proc, cpus: float64(processors)}
	for _, dir := range cgroup.Dirs(path.Join(proc, "self"), "cpu") {
		s.cpus = min(s.cpus, readQuota(dir))
	}
	s.idle, s.total = s.readMachineTime()
	s.scarcity.Store(math.Float64bits(1))
	return s
}

// Scarcity is 0 while CPU time is plentiful, and rises to 1 as the machine or the process's quota is used up.
// It is 1 before the first sample, and on systems other than Linux.
func (s *Sampler) Scarcity() float64 { return math.Float64frombits(s.scarcity.Load()) }

// Sample takes the process's load since the last call, in CPUs.
func (s *Sampler) Sample(load float64) { s.scarcity.Store(math.Float64bits(s.measure(load))) }

// measure returns the scarcity since the last call.
func (s *Sampler) measure(load float64) float64 {
	idleBefore, totalBefore := s.idle, s.total
	if s.idle, s.total = s.readMachineTime(); s.total <= totalBefore {
		return 1
	}
	machineUse := 1 - (float64(s.idle)-float64(idleBefore))/float64(s.total-totalBefore)
	use := max(machineUse, load/s.cpus)
	return max(0, min((use-usePlentiful)/(useScarce-usePlentiful), 1))
}

// readMachineTime parses the first line of /proc/stat; see proc_stat(5). It returns 0 if there is none.
func (s *Sampler) readMachineTime() (idle, total uint64) {
	f, err := os.Open(path.Join(s.proc, "stat"))
	if err != nil {
		return 0, 0
	}
	defer f.Close()
	line, _ := bufio.NewReaderSize(f, 256).ReadString('\n')
	const idleField, ioWaitField, lastField = 4, 5, 8 // later fields repeat the time of guests
	fields := strings.Fields(line)
	for i := 1; i <= lastField && i < len(fields); i++ {
		ticks, _ := strconv.ParseUint(fields[i], 10, 64)
		if total += ticks; i == idleField || i == ioWaitField {
			idle += ticks
		}
	}
	return idle, total
}

// readQuota returns the CPUs that a cgroup of version 1 or 2 may use, which is infinite without a quota.
func readQuota(dir string) float64 {
	var fields []string
	for _, file := range []string{"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"} {
		text, _ := os.ReadFile(path.Join(dir, file))
		fields = append(fields, strings.Fields(string(text))...)
	}
	if len(fields) == 2 {
		quota, _ := strconv.ParseFloat(fields[0], 64) // "max" and -1 mean no quota
		period, _ := strconv.ParseFloat(fields[1], 64)
		if quota > 0 && period > 0 {
			return quota / period
		}
	}
	return math.Inf(1)
}
