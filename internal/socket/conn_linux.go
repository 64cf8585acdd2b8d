package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// iovecsMax is the maximum number of buffers in one writev on Linux.
	iovecsMax = 1024
	// callBytesMax limits what one system call copies, because a raw call blocks the garbage collector and
	// other goroutines on its P.
	callBytesMax = 512 << 10
)

// conn is a TCP connection whose system calls bypass Go's scheduler.
type conn struct {
	*net.TCPConn
	raw syscall.RawConn
	in  readState
	out writeState
}

// readState is the state of the Read in progress.
type readState struct {
	mu    sync.Mutex // held for the whole read, as in package net
	try   func(fd uintptr) (done bool)
	buf   []byte
	bytes int
	errno syscall.Errno
}

// writeState is the state of the write in progress.
type writeState struct {
	mu        sync.Mutex // held for the whole write, as in package net
	try       func(fd uintptr) (done bool)
	rest      net.Buffers
	singleBuf [1][]byte // avoids an allocation in Write
	iovecs    []syscall.Iovec
	blocking  bool // wait if the socket's buffer is full
	bytes     int
	errno     syscall.Errno
}

func wrapTCP(t *net.TCPConn) net.Conn {
	raw, err := t.SyscallConn()
	if err != nil {
		return t // it is closed, and its own methods report that
	}
	c := &conn{TCPConn: t, raw: raw}
	c.in.try, c.out.try = c.in.read, c.out.write // bound once to avoid allocations
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	r := &c.in
	r.mu.Lock()
	defer r.mu.Unlock()
	r.buf, r.errno = b[:min(len(b), callBytesMax)], 0
	err := c.raw.Read(r.try)
	r.buf = nil
	switch {
	case err != nil || r.errno != 0:
		return 0, c.opError("read", err, r.errno)
	case r.bytes == 0:
		return 0, io.EOF
	}
	return r.bytes, nil
}

func (r *readState) read(fd uintptr) (done bool) {
	for {
		n, errno := read(fd, r.buf)
		if errno == syscall.EAGAIN {
			return false
		}
		if errno != syscall.EINTR {
			r.bytes, r.errno = n, errno
			return true
		}
	}
}

func (c *conn) Write(b []byte) (int, error) {
	w := &c.out
	w.mu.Lock()
	defer w.mu.Unlock()
	w.singleBuf[0] = b
	_, err := c.send(w.singleBuf[:], true)
	w.singleBuf[0] = nil
	return w.bytes, err
}

func (c *conn) WriteAll(bufs net.Buffers) error {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	_, err := c.send(bufs, true)
	return err
}

func (c *conn) WriteNow(bufs net.Buffers) (rest net.Buffers) {
	if !c.out.mu.TryLock() {
		return bufs
	}
	defer c.out.mu.Unlock()
	rest, _ = c.send(bufs, false)
	return rest
}

// send writes bufs. The caller holds c.out.mu.
func (c *conn) send(bufs net.Buffers, blocking bool) (rest net.Buffers, err error) {
	w := &c.out
	w.rest, w.blocking, w.bytes, w.errno = consume(bufs, 0), blocking, 0, 0
	if err = c.raw.Write(w.try); err != nil || w.errno != 0 {
		err = c.opError("write", err, w.errno)
	}
	rest, w.rest = w.rest, nil
	return rest, err
}

func (w *writeState) write(fd uintptr) (done bool) {
	for w.rest != nil {
		w.iovecs = appendIovecs(w.iovecs[:0], w.rest)
		n, errno := writev(fd, w.iovecs)
		clear(w.iovecs) // do not retain the written buffers
		switch errno {
		case 0:
			w.rest, w.bytes = consume(w.rest, n), w.bytes+n
		case syscall.EINTR:
		case syscall.EAGAIN:
			return !w.blocking
		default:
			w.errno = errno
			return true
		}
	}
	return true
}

// appendIovecs appends as much of bufs as fits in one system call.
func appendIovecs(dst []syscall.Iovec, bufs net.Buffers) []syscall.Iovec {
	remaining := callBytesMax
	for _, b := range bufs[:min(len(bufs), iovecsMax)] {
		iov := syscall.Iovec{Base: unsafe.SliceData(b)}
		iov.SetLen(min(len(b), remaining))
		dst = append(dst, iov)
		if remaining -= len(b); remaining <= 0 {
			break
		}
	}
	return dst
}

// consume returns bufs without its first n bytes, or nil if nothing remains.
func consume(bufs net.Buffers, n int) net.Buffers {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if len(bufs) == 0 {
		return nil
	}
	bufs[0] = bufs[0][n:]
	return bufs
}

// opError returns the error that package net would: from the poller if waitErr is set, otherwise from errno.
func (c *conn) opError(op string, waitErr error, errno syscall.Errno) error {
	err := errors.Unwrap(waitErr)
	if err == nil {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func acknowledged(t *net.TCPConn) (bytes uint64) {
	withDescriptor(t, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			bytes = info.Bytes_acked
		}
	})
	return bytes
}
