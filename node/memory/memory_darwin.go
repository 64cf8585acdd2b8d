package memory

import "golang.org/x/sys/unix"

// Total returns the machine's memory in bytes, or 0 if it is unknown.
func Total() uint64 {
	n, _ := unix.SysctlUint64("hw.memsize")
	return n
}
