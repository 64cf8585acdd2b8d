//go:build unix

package recover

import (
	"fmt"
	"os"
	"syscall"
)

// checkOwner fails unless the current user owns dir. Otherwise the node could not read the files that
// recovery writes.
func checkOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok && int(s.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to another user: run this command as that user, for example with sudo -u '#%d'", dir, s.Uid)
	}
	return nil
}
