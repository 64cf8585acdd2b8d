package identity

import (
	"fmt"
	"os"
	"path/filepath"

	"warren/storage/vfs"
)

// CheckLinks fails if the data directory does not support hard links, which snapshots use instead of copying
// messages. It ignores other errors, such as a full disk.
func CheckLinks(dir string, link func(old, name string) error) error {
	name := filepath.Join(dir, lockFileName+".link")
	os.Remove(name) // a crash may have left it
	defer os.Remove(name)
	err := link(filepath.Join(dir, lockFileName), name)
	if vfs.IsLinkUnsupported(err) {
		return fmt.Errorf("the file system of data directory %s does not support hard links: use a file system such as ext4, XFS, APFS or NTFS: %w", dir, err)
	}
	return nil
}
