//go:build unix

package report

import (
	"os"
	"syscall"
)

// openFiles returns the number of files and sockets that this process has open, and its limit. open is 0 on
// systems without /proc.
func openFiles() (open int, maxOpen uint64) {
	const fdDir = "/proc/self/fd"
	if d, err := os.Stat(fdDir); err == nil && d.Size() > 0 { // since Linux 6.2 the size is the number of descriptors
		open = int(d.Size())
	} else if files, err := os.ReadDir(fdDir); err == nil {
		open = len(files)
	}
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		maxOpen = uint64(limit.Cur)
	}
	return open, maxOpen
}

// contextSwitches returns the number of context switches of this process's threads.
func contextSwitches() uint64 {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	return uint64(usage.Nvcsw + usage.Nivcsw)
}
