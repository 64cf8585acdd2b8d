//go:build unix

package descriptors

import (
	"errors"
	"os"
	"syscall"
)

// processLimit returns the maximum number of open descriptors.
func processLimit() (limit uint64, limited bool) {
	var l syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l)
	return uint64(l.Cur), err == nil
}

// Exhausted reports whether a client that connects now would be refused.
func Exhausted() bool {
	fd, err := syscall.Open(os.DevNull, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
	}
	defer syscall.Close(fd)
	return Current().refusesClient(uintptr(fd))
}
