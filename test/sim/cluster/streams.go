package cluster

import (
	"io"
	"path/filepath"

	"warren/cluster/identity"
	"warren/node/groups"
	"warren/storage/vfs"
)

// StreamFiles returns the contents of the segment files that the members serve, by node name. Each inner key
// is a group's directory and a file name. Files that are referenced only by snapshots are omitted.
func StreamFiles(c *Cluster) map[string]map[[2]string]string {
	filesByNode := map[string]map[[2]string]string{}
	c.runQuiesced(func() {
		for _, m := range c.members {
			filesByNode[m.name] = map[[2]string]string{}
			// The disk also has the groups that were added after the last check of health.
			for _, dir := range listDirs(m.disk, filepath.Join(m.dir, identity.GroupsDir)) {
				for _, path := range listDirs(m.disk, listDirs(m.disk, filepath.Join(dir, groups.StreamsDir))...) {
					filesByNode[m.name][[2]string{filepath.Base(dir), filepath.Base(path)}] = readFile(m.disk, path)
				}
			}
		}
	})
	return filesByNode
}

// listDirs returns the paths of the entries of directories, which need not exist.
func listDirs(files vfs.FS, dirs ...string) (paths []string) {
	for _, dir := range dirs {
		names, _ := files.List(dir)
		for _, name := range names {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}

// readFile returns the bytes of a file, or the text of the error.
func readFile(files vfs.FS, path string) string {
	f, err := files.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	size, _ := f.Size() // a file in memory cannot fail
	b, _ := io.ReadAll(io.NewSectionReader(f, 0, size))
	return string(b)
}
