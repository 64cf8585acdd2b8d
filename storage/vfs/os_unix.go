//go:build unix

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func open(name string, flag int, mode os.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, mode)
}

func openDir(name string) (*os.File, error) { return os.Open(name) }

func rename(from, to string) error { return os.Rename(from, to) }

func lock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// IsFull reports whether err means that the disk is full or a quota is exceeded.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// IsResourceExhausted reports whether err means a possibly temporary lack of disk space, file descriptors or
// memory.
func IsResourceExhausted(err error) bool {
	return IsFull(err) || IsOutOfDescriptors(err) || errors.Is(err, unix.ENOMEM)
}

// IsOutOfDescriptors reports whether err means that too many files are open. A write or sync never fails in
// this way.
func IsOutOfDescriptors(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE)
}

// IsLinkUnsupported reports whether an error from Link means that the file system has no hard links.
func IsLinkUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM)
}

// retryOnEINTR repeats a system call while it is interrupted by a signal.
func retryOnEINTR(call string, do func() error) error {
	for {
		if err := do(); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError(call, err)
		}
	}
}
