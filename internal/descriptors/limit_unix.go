//go:build unix

package descriptors

import "syscall"

// processLimit returns the maximum number of open descriptors.
func processLimit() (limit uint64, limited bool) {
	var l syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l)
	return uint64(l.Cur), err == nil
}
