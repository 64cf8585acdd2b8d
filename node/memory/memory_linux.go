package memory

import (
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Total is what this process may use: the memory of the machine, or the
// smallest limit of a control group that it is in; 0 if neither is known. Docker and
// Kubernetes show a container its own group as the root, a systemd service sees all
// those around its own, and each may have a limit.
func Total() uint64 {
	total, _ := readKilobytes("/proc/meminfo", "MemTotal:")
	return minLimit(total, cgroupLimit("/proc/self"))
}

// minLimit is the smaller one of two limits, of which 0 is none.
func minLimit(a, b uint64) uint64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// cgroupLimit is the smallest limit of memory of a process's control groups, of
// version 1 or 2; 0 if there is none. proc is its folder in /proc.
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
			if err == nil { // "max" is no number, and no limit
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

// cgroupMount is where a hierarchy of control groups that may limit memory is mounted.
type cgroupMount struct {
	root       string // the group that is mounted
	mountPoint string
	controller string // as /proc/self/cgroup has it: empty in version 2
	file       string // that has a group's limit
}

// parseCgroupMount reads a line of mountinfo; see proc_pid_mountinfo(5).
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

// unescape reads a path of mountinfo, in which a space is \040.
func unescape(s string) string { return strings.ReplaceAll(s, `\040`, " ") }

// cgroupDir is the folder of the process's group, given its /proc/self/cgroup; the
// mount itself if the group is not below that.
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

// Used is the memory of this process that no file can give back.
func Used() (uint64, bool) { return readKilobytes("/proc/self/status", "RssAnon:") }

// Mapped is how much of files this process has in memory: of its program, mostly.
func Mapped() uint64 {
	n, _ := readKilobytes("/proc/self/status", "RssFile:")
	return n
}

// readKilobytes reads a line of the form "name 123 kB", as bytes.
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
