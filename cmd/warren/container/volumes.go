package container

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

const (
	// defaultVolume is the image's only declared volume. A mount at a RabbitMQ path therefore always comes
	// from the operator, while a mount here may be an anonymous volume.
	defaultVolume = "/var/lib/warren"
	rabbitMQDir   = "/var/lib/rabbitmq"
	mnesiaDir     = rabbitMQDir + "/mnesia"
	// subdirName is the data directory's name in a volume that was meant for RabbitMQ.
	subdirName = "warren"
	// locationFile records the data directory if it is not defaultVolume.
	locationFile = defaultVolume + "/data-location"
)

// volumes locates the data directory in a container. All paths are relative to the container's root.
type volumes struct {
	root   string // prefix of all paths; empty except in tests
	mounts mounts
	getenv func(string) string
}

func currentVolumes() *volumes {
	v := &volumes{getenv: os.Getenv, mounts: mounts{}}
	if text, err := os.ReadFile("/proc/self/mountinfo"); err == nil {
		v.mounts = parseMounts(string(text))
		return v
	}
	for _, dir := range v.roots() { // a chroot without /proc
		if isMountPoint(dir) {
			v.mounts[dir] = mount{}
		}
	}
	return v
}

// pathVariable returns the absolute path in an environment variable, or "" if it holds none.
func (v *volumes) pathVariable(name string) string {
	if dir := v.getenv(name); path.IsAbs(dir) {
		return path.Clean(dir)
	}
	return ""
}

// nodeDirectories lists the directories in base whose names look like RabbitMQ node names.
func (v *volumes) nodeDirectories(base string) (dirs []string) {
	entries, _ := os.ReadDir(v.root + base) // serverDir reports an unreadable volume
	for _, e := range entries {
		name := e.Name()
		if e.IsDir() && strings.Contains(name, "@") && !strings.HasSuffix(name, "-plugins-expand") && !strings.HasSuffix(name, "-"+subdirName) {
			dirs = append(dirs, path.Join(base, name))
		}
	}
	return dirs
}

// roots returns the directories at which deployments mount a broker's data, the most specific first.
// cmd/own-volume has a copy of the fixed ones.
func (v *volumes) roots() []string {
	all := slices.Concat(
		[]string{v.pathVariable("RABBITMQ_MNESIA_DIR"), v.pathVariable("RABBITMQ_MNESIA_BASE")}, v.nodeDirectories(mnesiaDir),
		[]string{mnesiaDir, rabbitMQDir, "/bitnami/rabbitmq/mnesia", "/bitnami/rabbitmq", "/bitnami", "/opt/bitnami/rabbitmq/.rabbitmq/mnesia", defaultVolume})
	return slices.DeleteFunc(all, func(dir string) bool { return dir == "" })
}

// rabbitMQCandidates lists the directories for a new node that RabbitMQ's mounts and variables imply, best
// first.
func (v *volumes) rabbitMQCandidates() (dirs []string) {
	for _, root := range v.roots() {
		_, mounted := v.mounts[root]
		switch {
		case root == defaultVolume:
		case mounted || root == v.pathVariable("RABBITMQ_MNESIA_BASE") && root != mnesiaDir:
			dirs = append(dirs, path.Join(root, subdirName))
		case root == v.pathVariable("RABBITMQ_MNESIA_DIR"): // use a sibling, because the directory itself belongs to RabbitMQ
			dirs = append(dirs, root+"-"+subdirName)
		}
	}
	return dirs
}

func (v *volumes) isWritable(dir string) bool {
	m, mounted := v.mounts.findContaining(dir)
	return mounted && !m.readOnly
}

// isDurable reports whether a directory is in a writable mount that is not known to be temporary.
func (v *volumes) isDurable(dir string) bool {
	m, _ := v.mounts.findContaining(dir)
	return v.isWritable(dir) && !m.temporary
}

// newNodeDir returns the directory for a node that has no data yet. RabbitMQ's mounts take precedence,
// because an anonymous volume at defaultVolume cannot always be recognized.
func (v *volumes) newNodeDir() string {
	fallback := defaultVolume
	if len(v.nodeDirectories(defaultVolume))+len(v.nodeDirectories(defaultVolume+"/mnesia")) > 0 {
		fallback = path.Join(defaultVolume, subdirName)
	}
	candidates := v.rabbitMQCandidates()
	if i := slices.IndexFunc(candidates, v.isDurable); i >= 0 {
		return candidates[i]
	}
	if i := slices.IndexFunc(candidates, v.isWritable); i >= 0 && !v.isWritable(defaultVolume) {
		return candidates[i]
	}
	return fallback
}

// recordedDir is the directory that an earlier start wrote into locationFile; empty if there is none.
func (v *volumes) recordedDir() string {
	text, _ := os.ReadFile(v.root + locationFile) // the file is optional
	return strings.TrimSpace(string(text))
}

// candidateDirs returns all directories that may hold a node's data, even if its volume has since been mounted
// at a different root.
func (v *volumes) candidateDirs() (dirs []string) {
	for _, root := range append(v.roots(), defaultVolume+"/mnesia") {
		dirs = append(dirs, root, path.Join(root, subdirName))
	}
	if dir := v.recordedDir(); dir != "" {
		dirs = append(dirs, dir)
	}
	return append(dirs, v.rabbitMQCandidates()...)
}

// hasData reports whether a directory holds a node's data.
func (v *volumes) hasData(dir string) bool {
	return slices.ContainsFunc([]string{"/node.json", "/groups", "/replacement.json"}, func(name string) bool { return exists(v.root + dir + name) })
}

// dirsWithData lists the directories that hold a node's data. A directory that is mounted twice is listed
// once, under a writable path if it has one.
func (v *volumes) dirsWithData() (dirs []string) {
	var seen []os.FileInfo
	for _, dir := range v.candidateDirs() {
		info, err := os.Stat(v.root + dir)
		if err != nil || !v.hasData(dir) {
			continue
		}
		if i := slices.IndexFunc(seen, func(s os.FileInfo) bool { return os.SameFile(s, info) }); i < 0 {
			seen, dirs = append(seen, info), append(dirs, dir)
		} else if !v.isWritable(dirs[i]) {
			dirs[i] = dir
		}
	}
	return dirs
}

// serverDir returns the directory that holds the node's data. It chooses an empty directory only if no data
// is found or recorded elsewhere.
func (v *volumes) serverDir() (string, error) {
	switch found := v.dirsWithData(); {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return "", fmt.Errorf("found more than one data directory, in %s: set %s to the correct one, or unmount the other volume", strings.Join(found, " and in "), dataVariable)
	}
	for _, dir := range v.candidateDirs() {
		_, mounted := v.mounts[dir]
		if (mounted || path.Base(dir) == subdirName && exists(v.root+dir)) && isForbidden(v.root+dir+"/node.json") {
			return "", v.permissionError("read", dir)
		}
	}
	dir := v.newNodeDir()
	if recorded := v.recordedDir(); recorded != "" && recorded != dir {
		return "", fmt.Errorf("this node had its data in %s, but the data is missing: mount that volume again. To start without the data, delete %s or set %s",
			recorded, locationFile, dataVariable)
	}
	return dir, nil
}

// clientDir returns the directory of the running node, or else the one that a server would choose.
func (v *volumes) clientDir() string {
	found := v.dirsWithData()
	if i := slices.IndexFunc(found, func(dir string) bool { return exists(v.root + dir + "/control.json") }); i >= 0 {
		return found[i]
	}
	return append(found, v.newNodeDir())[0]
}

// createDataDir makes the data directory, checks that it is writable, and records where it is.
func (v *volumes) createDataDir(dir string) error {
	err := os.MkdirAll(v.root+dir, 0o750)
	if err == nil {
		err = checkWritable(v.root + dir)
	}
	switch {
	case errors.Is(err, os.ErrPermission) && !exists(v.root+dir):
		return v.permissionError("write to", path.Dir(dir))
	case errors.Is(err, os.ErrPermission):
		return v.permissionError("write to", dir)
	case err != nil:
		return fmt.Errorf("data directory %s: %w: mount a writable volume at %s or %s", dir, err, defaultVolume, rabbitMQDir)
	}
	// Errors are ignored. The record keeps a node from starting empty in defaultVolume by mistake, and that
	// cannot happen if defaultVolume is read-only.
	if dir == defaultVolume {
		_ = os.Remove(v.root + locationFile)
	} else if v.recordedDir() != dir {
		_ = replaceFile(v.root+locationFile, dir+"\n")
	}
	return nil
}

func (v *volumes) permissionError(verb, dir string) error {
	cause := ""
	if ownedBy(0, v.root+dir) {
		cause = ": it belongs to root. Docker creates missing mount directories as root"
	}
	return fmt.Errorf("user %d may not %s %s%s. Start the container as root (`user: root` in a compose file), so that the node takes ownership of the "+
		"directory and then drops its privileges. Alternatively, change the owner of the mounted directory (`chown -R %[1]d`, or `fsGroup` in Kubernetes)",
		os.Geteuid(), verb, dir, cause)
}

// rabbitMQDataDirs lists the directories of RabbitMQ's nodes that are not empty.
func (v *volumes) rabbitMQDataDirs() (dirs []string) {
	for _, root := range append(v.roots(), defaultVolume+"/mnesia") {
		if exists(v.root + root + "/msg_stores") {
			dirs = append(dirs, root)
		}
		for _, dir := range v.nodeDirectories(root) {
			entries, err := os.ReadDir(v.root + dir)
			if err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != subdirName }) {
				dirs = append(dirs, dir)
			}
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// canChownParent reports whether the owner of the data directory's parent may be changed. That is the case if
// the parent is one of roots and no RabbitMQ data is present.
func (v *volumes) canChownParent(dir string) bool {
	return slices.Contains(v.roots(), path.Dir(dir)) && len(v.rabbitMQDataDirs()) == 0
}
