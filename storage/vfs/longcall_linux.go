//go:build amd64 || arm64

package vfs

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A goroutine keeps its P during a system call, until Go's sysmon thread has seen the same call twice. That thread may
// look only every 10 ms. A few goroutines with calls of some milliseconds then hold all Ps, the network is polled as
// rarely, and each message between nodes waits that long. Calls that are known to be long therefore give up the P first.
//
// The caller then waits behind all runnable goroutines after each call. On a busy machine, that slows it severalfold, so
// urgent work keeps its P.

// longWriteBytes is the size from which that is cheap, compared to the write.
const longWriteBytes = 256 << 10

func (f *osFile) yields() bool { return f.mayYield == nil || f.mayYield() }

// writeLong writes a large buffer, or a part of it. Unless it returns an error, the caller writes the rest. A failed
// write is not repeated, because the kernel may report an error only once.
func (f *osFile) writeLong(b []byte, off int64) (written int, _ error) {
	if len(b) < longWriteBytes || !f.yields() {
		return 0, nil
	}

	conn, err := f.SyscallConn()
	if err != nil {
		return 0, err
	}

	var n uintptr
	var errno syscall.Errno
	_ = conn.Control(func(fd uintptr) { // it fails only for a closed file, which the caller's write reports
		var pinner runtime.Pinner
		defer pinner.Unpin()
		pinner.Pin(unsafe.SliceData(b))
		n, errno = callWithoutP(unix.SYS_PWRITE64, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), uintptr(off))
	})

	switch errno {
	case 0:
		return int(n), nil
	case syscall.EINTR:
		return 0, nil
	}
	return 0, &os.PathError{Op: "write", Path: f.Name(), Err: errno}
}

func (f *osFile) syncRange(off, bytes int64, flags int) error {
	if !f.yields() {
		return unix.SyncFileRange(int(f.Fd()), off, bytes, flags)
	}

	if _, errno := callWithoutP(unix.SYS_SYNC_FILE_RANGE, f.Fd(), uintptr(off), uintptr(bytes), uintptr(flags)); errno != 0 {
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
