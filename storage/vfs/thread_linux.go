//go:build amd64 || arm64

package vfs

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// A system call that blocks wakes Go's monitor thread. That looks at the call every 20 µs, and
// hands the processor to another thread. For a write and its sync this takes a dozen changes of
// threads, and more time than both calls. So they are made by a thread that Go takes to be in one
// endless system call. Its orders come through a pipe, and the caller waits for the outcome as for a
// socket. See docs/internals/adr/0031-a-thread-for-the-log.md.
//
// That is safe: the calls are pwrite64 and then fdatasync, as without the thread, and the caller
// goes on only when both have returned.

// thread makes the system calls of a Syncer.
type thread struct {
	started      bool
	requests     int      // the end of a pipe that is written to
	results      *os.File // the end of another one that is read; nil if there is no thread
	done         chan struct{}
	resultConn   syscall.RawConn
	exchangeFunc func(fd uintptr) (done bool) // exchange, bound once: that allocates

	// The write that goes on.
	buf     []byte // keeps it on the heap, where Go does not move it
	request ioRequest
	sent    bool
	result  ioResult
	pipeErr syscall.Errno // of the pipes
}

// ioRequest is a write and its sync. Pipes pass so few bytes in one piece.
type ioRequest struct{ writeFD, syncFD, addr, bytes, off uintptr }

// ioResult is what became of an order. There is no sync unless all is written.
type ioResult struct {
	bytes       uintptr
	write, sync syscall.Errno
}

// write is Syncer.Write. Without written and err it has left the write to the caller.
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
	case o.write != 0 || o.bytes != t.request.bytes: // WriteAt knows what to do
		return false, nil
	case o.sync != 0:
		return true, os.NewSyscallError("fdatasync", o.sync)
	}
	return true, nil
}

// exchange sends the order, and is called again whenever there may be an outcome. Neither call blocks.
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

// start starts the thread at its first use, and reports whether there is one.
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
	go func() { // ends at close
		defer close(t.done)
		defer closeAll(requests[0], results[1])
		serveInSyscall(uintptr(requests[0]), uintptr(results[1]))
	}()
	var err error
	// Only a file that Go's poller has taken has deadlines, and can be waited for.
	if t.resultConn, err = t.results.SyscallConn(); errors.Join(err, t.results.SetReadDeadline(time.Time{})) != nil {
		t.close()
	}
	return t.results != nil
}

func (t *thread) close() {
	if t.results != nil {
		closeAll(t.requests)
		<-t.done
		_ = t.results.Close() // nothing is in it
		t.results = nil
	}
}

func closeAll(pipes ...int) {
	for _, fd := range pipes {
		_ = syscall.Close(fd) // a pipe has nothing to lose
	}
}

// Go has promised to keep these two (go.dev/issue/67401). Between them a goroutine has no
// processor: it must neither grow its stack, nor allocate, nor write a pointer.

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

// serveIO carries out orders until their pipe is closed. It has a frame of its own, since the garbage
// collector reads that of its caller meanwhile.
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
