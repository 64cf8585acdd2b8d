package costtest

import (
	"syscall"
	"time"
	"unsafe"
)

const (
	clockResolution = time.Microsecond

	processClock = 2 // CLOCK_PROCESS_CPUTIME_ID
	threadClock  = 3 // CLOCK_THREAD_CPUTIME_ID
)

// ProcessCPUTime returns the CPU time that all threads of the process have used.
func ProcessCPUTime() time.Duration { return readClock(processClock) }

func threadCPUTime() time.Duration { return readClock(threadClock) }

func readClock(id uintptr) time.Duration {
	var t syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		panic(errno)
	}
	return time.Duration(t.Nano())
}
