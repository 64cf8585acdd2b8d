package search

import (
	"syscall"
	"time"
)

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var created, exited, kernel, user syscall.Filetime
	self, _ := syscall.GetCurrentProcess()                                                                  // a constant
	_ = syscall.GetProcessTimes(self, &created, &exited, &kernel, &user)                                    // fails only for an invalid handle
	return time.Duration(kernel.Nanoseconds() + user.Nanoseconds() - 2*new(syscall.Filetime).Nanoseconds()) // without the epoch of a Filetime
}
