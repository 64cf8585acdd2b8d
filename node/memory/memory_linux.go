package memory

import (
	"os"
	"path"
	"slices"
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
	mounts, _ := os.ReadFile(path.Join(proc, "mountinfo"))
	groups, _ := os.ReadFile(path.Join(proc, "cgroup"))
	for line := range strings.Lines(string(mounts)) {
		m, ok := parseCgroupMount(line)
		if !ok {
			continue
		}
		for dir := m.cgroupDir(string(groups)); ; dir = path.Dir(dir) {
			b, err := os.ReadFile(path.Join(dir, m.file))
			if err == nil { // "max" parses as 0, which means no limit
				limit, _ := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
				smallest = minLimit(smallest, limit)
			}
			if len(dir) <= len(m.mountPoint) {
				break
			}
		}
	}
	return smallest
}

// cgroupMount is the mount of a cgroup hierarchy that can limit memory.
type cgroupMount struct {
	root       string // the cgroup that is mounted
	mountPoint string
	controller string // as listed in /proc/self/cgroup; empty in version 2
	file       string // name of the file that holds a cgroup's limit
}

// parseCgroupMount parses a line of mountinfo; see proc_pid_mountinfo(5).
func parseCgroupMount(line string) (m cgroupMount, ok bool) {
	before, after, _ := strings.Cut(line, " - ")
	mount, fs := strings.Fields(before), strings.Fields(after)
	if len(mount) < 5 || len(fs) < 3 {
		return m, false
	}
	m.root, m.mountPoint = unescape(mount[3]), unescape(mount[4])
	switch {
	case fs[0] == "cgroup2":
		m.file = "memory.max"
	case fs[0] == "cgroup" && slices.Contains(strings.Split(fs[2], ","), "memory"):
		m.controller, m.file = "memory", "memory.limit_in_bytes"
	default:
		return m, false
	}
	return m, true
}

// unescape decodes a mountinfo path, in which a space is written as \040.
func unescape(s string) string { return strings.ReplaceAll(s, `\040`, " ") }

// cgroupDir returns the directory of the process's cgroup, given the contents of /proc/self/cgroup. It
// returns the mount point if the cgroup is not below the mounted root.
func (m cgroupMount) cgroupDir(groups string) string {
	for line := range strings.Lines(groups) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(f) < 3 || !slices.Contains(strings.Split(f[1], ","), m.controller) {
			continue
		}
		if below, ok := strings.CutPrefix(f[2]+"/", strings.TrimSuffix(m.root, "/")+"/"); ok {
			return path.Join(m.mountPoint, path.Clean("/"+below))
		}
	}
	return m.mountPoint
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
			n, err := strconv.ParseUint(f[0], 10, 54)
			return n << 10, err == nil
		}
	}
	return 0, false
}
