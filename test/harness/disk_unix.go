//go:build unix

package harness

import (
	"io/fs"
	"path/filepath"
	"syscall"
)

// DiskUsage returns the bytes that a directory occupies. A file with several names counts once.
func DiskUsage(dir string) (used int64) {
	seen := map[uint64]bool{}
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err != nil {
			return nil // the node has removed the file
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok && !seen[st.Ino] {
			seen[st.Ino] = true
			used += st.Blocks * 512
		}
		return nil
	})
	return used
}
