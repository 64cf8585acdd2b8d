//go:build amd64 || arm64

package vfs

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A goroutine keeps its P during a system call, until Go's sysmon thread has seen the same call twice. That thread may
// look only every 10 ms. A few goroutines with calls of some milliseconds then hold all Ps, the network is polled as
// rarely, and each message between nodes waits that long. Calls that are known to be long therefore give up the P first.

// longWriteBytes is the size from which that is cheap, compared to the write.
const longWriteBytes = 256 << 10

// writeLong writes a large buffer, or a part of it. The caller writes the rest, and so learns of any error.
func (f *osFile) writeLong(b []byte, off int64) (written int) {
	if len(b) < longWriteBytes {
		return 0
	}

	conn, err := f.SyscallConn()
	if err != nil {
		return 0
	}
	_ = conn.Control(func(fd uintptr) { // it fails only for a closed file
		var pinner runtime.Pinner
		defer pinner.Unpin()
		pinner.Pin(unsafe.SliceData(b))

		n, errno := callWithoutP(unix.SYS_PWRITE64, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), uintptr(off))
		if errno == 0 {
			written = int(n)
		}
	})
	return written
}

func syncFileRange(fd uintptr, off, bytes int64, flags int) error {
	if _, errno := callWithoutP(unix.SYS_SYNC_FILE_RANGE, fd, uintptr(off), uintptr(bytes), uintptr(flags)); errno != 0 {
		return errno
	}
	return nil
}

func truncate(fd uintptr, size int64) error {
	if _, errno := callWithoutP(unix.SYS_FTRUNCATE, fd, uintptr(size), 0, 0); errno != 0 {
		return errno
	}
	return nil
}

//go:nosplit
//go:norace
func callWithoutP(trap, a1, a2, a3, a4 uintptr) (uintptr, syscall.Errno) {
	entersyscallblock()
	result, _, errno := syscall.RawSyscall6(trap, a1, a2, a3, a4, 0, 0)
	exitsyscall()
	return result, errno
}
