package container

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// mount is a file system that is mounted in the container.
type mount struct {
	readOnly  bool
	temporary bool // known to be deleted with its container or pod
}

// mounts maps mount points to their file systems.
type mounts map[string]mount

var (
	// temporarySource matches an anonymous volume of Docker, Podman or containerd, and an emptyDir.
	temporarySource = regexp.MustCompile(`/volumes/[0-9a-f]{64}(/_data)?$|/kubernetes\.io~empty-dir/`)
	octalEscape     = regexp.MustCompile(`\\[0-3][0-7]{2}`)
)

// parseMounts reads the format of /proc/self/mountinfo. A later mount hides an earlier one.
func parseMounts(text string) mounts {
	all := mounts{}
	for line := range strings.Lines(text) {
		mountFields, fsFields, _ := strings.Cut(line, " - ")
		f := strings.Fields(mountFields)
		if len(f) < 6 {
			continue
		}
		point := octalEscape.ReplaceAllStringFunc(f[4], func(escape string) string {
			b, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern admits only bytes
			return string([]byte{byte(b)})
		})
		all[point] = mount{
			readOnly:  slices.Contains(strings.Split(f[5], ","), "ro"),
			temporary: strings.HasPrefix(fsFields, "tmpfs ") && f[3] == "/" || temporarySource.MatchString(f[3]),
		}
	}
	return all
}

// findContaining returns the mount that contains dir, excluding the container's root file system.
func (ms mounts) findContaining(dir string) (m mount, found bool) {
	for ; dir != "/" && dir != "."; dir = path.Dir(dir) {
		if m, found = ms[dir]; found {
			break
		}
	}
	return m, found
}
