package memory

import (
	"os"
	"path"
	"slices"
	"strings"
)

// CgroupDirs returns the directories of a process's cgroups and of their visible ancestors: those of version 2, and
// those of version 1 that have the controller. proc is the process's directory in /proc. Other systems have none.
func CgroupDirs(proc, controller string) (dirs []string) {
	mounts, _ := os.ReadFile(path.Join(proc, "mountinfo"))
	groups, _ := os.ReadFile(path.Join(proc, "cgroup"))
	for line := range strings.Lines(string(mounts)) {
		m, ok := parseMount(line, controller)
		if !ok {
			continue
		}
		for dir := m.dir(string(groups)); ; dir = path.Dir(dir) {
			dirs = append(dirs, dir)
			if len(dir) <= len(m.mountPoint) {
				break
			}
		}
	}
	return dirs
}

// mount is the mount of a cgroup hierarchy.
type mount struct {
	root       string // the cgroup that is mounted
	mountPoint string
	controller string // as listed in /proc/self/cgroup; empty in version 2
}

// parseMount parses a line of mountinfo; see proc_pid_mountinfo(5).
func parseMount(line, controller string) (m mount, ok bool) {
	before, after, _ := strings.Cut(line, " - ")
	fields, fs := strings.Fields(before), strings.Fields(after)
	if len(fields) < 5 || len(fs) < 3 {
		return m, false
	}
	m.root, m.mountPoint = unescape(fields[3]), unescape(fields[4])
	if fs[0] == "cgroup" && slices.Contains(strings.Split(fs[2], ","), controller) {
		m.controller = controller
		return m, true
	}
	return m, fs[0] == "cgroup2"
}

// unescape decodes a mountinfo path, in which a space is written as \040.
func unescape(s string) string { return strings.ReplaceAll(s, `\040`, " ") }

// dir returns the directory of the process's cgroup, given the contents of /proc/self/cgroup. It returns the
// mount point if the cgroup is not below the mounted root.
func (m mount) dir(groups string) string {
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
