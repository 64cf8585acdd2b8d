//go:build unix

package report

import (
	"os"
	"syscall"
)

// openFiles is how many files and sockets this process has open, and how many it may. It is 0
// on systems without /proc.
func openFiles() (open int, maxOpen uint64) {
	const fdDir = "/proc/self/fd"
	if d, err := os.Stat(fdDir); err == nil && d.Size() > 0 { // from Linux 6.2 on, how many there are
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

// contextSwitches is how often the threads of this process have left a CPU.
func contextSwitches() uint64 {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	return uint64(usage.Nvcsw + usage.Nivcsw)
}
