//go:build race

package socket

import (
	"syscall"
	"unsafe"
)

// Race builds use syscall.Read and syscall.Write, because only these tell the race detector which memory they
// touch, and that a write happens before the matching read.

func read(fd uintptr, b []byte) (int, syscall.Errno) {
	n, err := syscall.Read(int(fd), b)
	errno, _ := err.(syscall.Errno)
	return n, errno
}

func writev(fd uintptr, iovecs []syscall.Iovec) (int, syscall.Errno) {
	var all []byte
	for _, p := range iovecs {
		all = append(all, unsafe.Slice(p.Base, p.Len)...)
	}
	n, err := syscall.Write(int(fd), all)
	errno, _ := err.(syscall.Errno)
	return n, errno
}
