//go:build amd64 || arm64

package vfs

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// A blocking system call wakes Go's sysmon thread, which polls every 20 µs and hands the P to another
// thread. For a write and its sync that costs a dozen context switches, and more time than both calls. They
// therefore run on a thread that the runtime considers to be in one endless system call. Requests arrive
// through a pipe, and the caller waits for the result in the network poller. See
// docs/internals/adr/0031-a-thread-for-the-log.md.
//
// Durability is unaffected: the calls are still pwrite64 and then fdatasync, and the caller continues only
// after both have returned.

// thread makes the system calls of a Syncer.
type thread struct {
	started      bool
	requests     int      // write end of the request pipe
	results      *os.File // read end of the result pipe; nil if there is no thread
	done         chan struct{}
	resultConn   syscall.RawConn
	exchangeFunc func(fd uintptr) (done bool) // exchange, bound once to avoid allocations

	// The write in progress.
	buf     []byte // forces the buffer onto the heap, where Go does not move it
	request ioRequest
	sent    bool
	result  ioResult
	pipeErr syscall.Errno
}

// ioRequest describes a write and its sync. It is small enough for an atomic pipe write.
type ioRequest struct{ writeFD, syncFD, addr, bytes, off uintptr }

// ioResult is the result of an ioRequest. The sync is skipped after a failed or short write.
type ioResult struct {
	bytes       uintptr
	write, sync syscall.Errno
}

// write implements Syncer.Write. If it returns false and nil, the caller must do the write itself.
func (t *thread) write(file File, b []byte, off int64) (written bool, err error) {
	f, ok := file.(*osFile)
	if !ok || !t.start() {
		return false, nil
	}
	to := f.File
	if f.direct != nil && isPageAligned(b, off) {
		to = f.direct
	}
	t.buf, t.sent = b, false
	t.request = ioRequest{to.Fd(), f.Fd(), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), uintptr(off)}
	err = t.resultConn.Read(t.exchangeFunc)
	t.buf = nil
	switch o := t.result; {
	case err != nil:
		return false, err
	case t.pipeErr != 0:
		return false, os.NewSyscallError("pipe", t.pipeErr)
	case o.write != 0 && o.write != syscall.EINVAL && o.write != syscall.EINTR:
		return false, &os.PathError{Op: "write", Path: f.Name(), Err: o.write}
	case o.write != 0 || o.bytes != t.request.bytes: // fall back to WriteAt
		return false, nil
	case o.sync != 0:
		return true, os.NewSyscallError("fdatasync", o.sync)
	}
	return true, nil
}

// exchange sends the request on its first call, and polls for the result on later calls. It never blocks.
func (t *thread) exchange(results uintptr) (done bool) {
	if !t.sent {
		_, _, t.pipeErr = syscall.RawSyscall(syscall.SYS_WRITE, uintptr(t.requests), uintptr(unsafe.Pointer(&t.request)), unsafe.Sizeof(t.request))
		t.sent = true
		return t.pipeErr != 0
	}
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, results, uintptr(unsafe.Pointer(&t.result)), unsafe.Sizeof(t.result))
	if errno == syscall.EAGAIN {
		return false
	}
	if t.pipeErr = errno; errno == 0 && n != unsafe.Sizeof(t.result) {
		t.pipeErr = syscall.EPIPE
	}
	return true
}

// start starts the thread on first use, and reports whether it is running.
func (t *thread) start() bool {
	if t.started {
		return t.results != nil
	}
	t.started = true
	var requests, results [2]int
	if syscall.Pipe2(requests[:], syscall.O_CLOEXEC) != nil {
		return false
	}
	if syscall.Pipe2(results[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK) != nil {
		closeAll(requests[:]...)
		return false
	}
	t.requests, t.results, t.exchangeFunc = requests[1], os.NewFile(uintptr(results[0]), "outcomes"), t.exchange
	t.done = make(chan struct{})
	go func() { // exits when t.close is called
		defer close(t.done)
		defer closeAll(requests[0], results[1])
		serveInSyscall(uintptr(requests[0]), uintptr(results[1]))
	}()
	var err error
	// Setting a deadline succeeds only if the file is registered with Go's poller, which waiting requires.
	if t.resultConn, err = t.results.SyscallConn(); errors.Join(err, t.results.SetReadDeadline(time.Time{})) != nil {
		t.close()
	}
	return t.results != nil
}

func (t *thread) close() {
	if t.results != nil {
		closeAll(t.requests)
		<-t.done
		_ = t.results.Close() // the pipe is empty
		t.results = nil
	}
}

func closeAll(pipes ...int) {
	for _, fd := range pipes {
		_ = syscall.Close(fd) // closing a pipe cannot lose data
	}
}

// Go guarantees that these two remain available (go.dev/issue/67401). Between them the goroutine has no P, so
// it must not grow its stack, allocate or write a pointer.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

//go:nosplit
//go:norace
func serveInSyscall(requests, results uintptr) {
	entersyscallblock()
	serveIO(requests, results)
	exitsyscall()
}

// serveIO executes requests until their pipe is closed. It needs its own stack frame, because the garbage
// collector scans the caller's frame concurrently.
//
//go:nosplit
//go:norace
//go:nocheckptr
//go:noinline
func serveIO(requests, results uintptr) {
	for {
		var o ioRequest
		n, _, errno := syscall.RawSyscall6(syscall.SYS_READ, requests, uintptr(unsafe.Pointer(&o)), unsafe.Sizeof(o), 0, 0, 0)
		if errno == syscall.EINTR {
			continue
		}
		if n != unsafe.Sizeof(o) {
			return
		}
		var r ioResult
		r.bytes, _, r.write = syscall.RawSyscall6(syscall.SYS_PWRITE64, o.writeFD, o.addr, o.bytes, o.off, 0, 0)
		for retry := r.write == 0 && r.bytes == o.bytes; retry; retry = r.sync == syscall.EINTR {
			_, _, r.sync = syscall.RawSyscall6(syscall.SYS_FDATASYNC, o.syncFD, 0, 0, 0, 0, 0)
		}
		if _, _, errno := syscall.RawSyscall6(syscall.SYS_WRITE, results, uintptr(unsafe.Pointer(&r)), unsafe.Sizeof(r), 0, 0, 0); errno != 0 {
			return
		}
	}
}
