package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// ticksPerSecond is the unit of CPU time in /proc.
const ticksPerSecond = 100

// Memory returns a field of /proc/PID/status, such as "RssAnon", in bytes. Like the other functions that read
// /proc, it returns 0 if the process is not running.
func Memory(pid int, field string) int64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(b), field+":")
	return numberAt(rest, 0) << 10
}

// CPUTime returns the CPU time that a process has used.
func CPUTime(pid int) time.Duration {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(b), ") ") // the name may contain spaces
	return time.Duration(numberAt(rest, 11)+numberAt(rest, 12)) * time.Second / ticksPerSecond
}

// CPUWait returns the total time for which the threads of a process were runnable, but had no CPU.
func CPUWait(pid int) time.Duration { return SchedulingOf(pid).Waiting }

// Scheduling holds the scheduler's totals for the living threads of a process. It is more precise than CPUTime.
type Scheduling struct {
	Running, Waiting time.Duration
	Switches         int64
}

// SchedulingOf returns the totals of a process.
func SchedulingOf(pid int) (s Scheduling) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, file := range threads {
		b, _ := os.ReadFile(file)
		s.Running += time.Duration(numberAt(string(b), 0))
		s.Waiting += time.Duration(numberAt(string(b), 1))
		s.Switches += numberAt(string(b), 2)
	}
	return s
}

// DiskWrites returns the number of writes and cache flushes on all disks of the machine.
func DiskWrites() (count int64) {
	devices, _ := filepath.Glob("/sys/block/*/device")
	for _, device := range devices {
		b, _ := os.ReadFile(filepath.Join(filepath.Dir(device), "stat"))
		count += numberAt(string(b), 4)
	}
	return count
}

// numberAt parses the whitespace-separated field at index. It returns 0 if the field is missing or not a
// number.
func numberAt(text string, index int) int64 {
	for field := range strings.FieldsSeq(text) {
		if index--; index < 0 {
			n, _ := strconv.ParseInt(field, 10, 64)
			return n
		}
	}
	return 0
}
