package memory

import (
	"os"
	"path"
	"strconv"
	"strings"
)

// Total returns the memory that this process may use: the machine's memory or the smallest limit of its
// cgroups, or 0 if neither is known. Docker and Kubernetes present a container's cgroup as the root, whereas
// a systemd service sees all its ancestors, each of which may have a limit.
func Total() uint64 {
	total, _ := readKilobytes("/proc/meminfo", "MemTotal:")
	return minLimit(total, cgroupLimit("/proc/self"))
}

// minLimit returns the smaller of two limits, where 0 means no limit.
func minLimit(a, b uint64) uint64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// cgroupLimit returns the smallest memory limit of a process's version 1 or version 2 cgroups, or 0 if there
// is none. proc is the process's directory in /proc.
func cgroupLimit(proc string) (smallest uint64) {
	for _, dir := range CgroupDirs(proc, "memory") {
		for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} { // the last is that of version 1
			if b, err := os.ReadFile(path.Join(dir, file)); err == nil { // "max" parses as 0, which means no limit
				limit, _ := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
				smallest = minLimit(smallest, limit)
			}
		}
		// Version 1 also reports the limits of ancestors that a container cannot see, such as its ECS task.
		inherited, _ := readNumber(path.Join(dir, "memory.stat"), "hierarchical_memory_limit ")
		smallest = minLimit(smallest, inherited)
	}
	return smallest
}

// Used returns the anonymous resident memory of this process.
func Used() (uint64, bool) { return readKilobytes("/proc/self/status", "RssAnon:") }

// Mapped returns the file-backed resident memory of this process, which is mostly its executable.
func Mapped() uint64 {
	n, _ := readKilobytes("/proc/self/status", "RssFile:")
	return n
}

// readKilobytes reads a line of the form "name 123 kB" from file and returns the value in bytes.
func readKilobytes(file, name string) (uint64, bool) {
	n, ok := readNumber(file, name)
	return n << 10, ok
}

// readNumber returns the number that follows name at the start of a line of file.
func readNumber(file, name string) (uint64, bool) {
	b, err := os.ReadFile(file)
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(b)) {
		rest, ok := strings.CutPrefix(line, name)
		if !ok {
			continue
		}
		if f := strings.Fields(rest); len(f) > 0 {
			n, err := strconv.ParseUint(f[0], 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}
