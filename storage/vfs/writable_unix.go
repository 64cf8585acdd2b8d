//go:build unix

package vfs

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

// checkWriteAccess returns an error only if write access is definitely denied. Other errors are ignored,
// because a sandbox may forbid the system call itself.
func checkWriteAccess(path string) error {
	err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS)
	if errors.Is(err, unix.EACCES) || errors.Is(err, unix.EROFS) {
		return &fs.PathError{Op: "write to", Path: path, Err: err}
	}
	return nil
}
