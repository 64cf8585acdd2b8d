package costtest

import (
	"syscall"
	"time"
)

// clockResolution is the scheduler's tick, at which Windows charges CPU time.
const clockResolution = 16 * time.Millisecond

// ProcessCPUTime returns the CPU time that all threads of the process have used.
func ProcessCPUTime() time.Duration {
	process, _ := syscall.GetCurrentProcess() // returns a constant
	var creation, exit, kernel, user syscall.Filetime
	if err := syscall.GetProcessTimes(process, &creation, &exit, &kernel, &user); err != nil {
		panic(err)
	}
	return duration(kernel) + duration(user)
}

// threadCPUTime includes the other threads, because package syscall has no clock for one thread here.
func threadCPUTime() time.Duration { return ProcessCPUTime() }

func duration(t syscall.Filetime) time.Duration {
	return (time.Duration(t.HighDateTime)<<32 | time.Duration(t.LowDateTime)) * 100 * time.Nanosecond
}
