//go:build unix && !linux

package costtest

import (
	"syscall"
	"time"
)

const clockResolution = time.Millisecond

// ProcessCPUTime returns the CPU time that all threads of the process have used.
func ProcessCPUTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// threadCPUTime includes the other threads, because package syscall has no clock for one thread here.
func threadCPUTime() time.Duration { return ProcessCPUTime() }
