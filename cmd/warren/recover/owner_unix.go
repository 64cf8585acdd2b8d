//go:build unix

package recover

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"warren/node/recovery"
)

// checkOwner fails unless the current user owns the node's files in dir. Otherwise the node could not read the files
// that recovery writes. The directory itself may belong to root, as a volume in Kubernetes does.
func checkOwner(dir string) error {
	info, err := os.Stat(filepath.Join(dir, recovery.IdentityFile))
	if err != nil { // the directory may be closed to this user
		info, err = os.Stat(dir)
	}
	if err != nil {
		return err
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok && int(s.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to another user: run this command as that user, for example with sudo -u '#%d'", dir, s.Uid)
	}
	return nil
}
