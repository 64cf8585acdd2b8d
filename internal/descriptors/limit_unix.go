//go:build unix

package descriptors

import "syscall"

// processLimit is how many descriptors the process may have open.
func processLimit() (limit uint64, limited bool) {
	var l syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l)
	return uint64(l.Cur), err == nil
}
