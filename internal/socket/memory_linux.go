package socket

import (
	"net"
	"unsafe"

	"golang.org/x/sys/unix"
)

// EmptyBytes is about the size of the kernel's structures for a socket, its file and its entry in epoll.
const EmptyBytes = 4 << 10

// ReceiveQueueBytes returns the bytes that have arrived and are not read yet.
func ReceiveQueueBytes(t *net.TCPConn) int { return queueBytes(t, unix.SIOCINQ) }

// SendQueueBytes returns the bytes that are written and that the peer has not acknowledged yet.
func SendQueueBytes(t *net.TCPConn) int { return queueBytes(t, unix.SIOCOUTQ) }

func queueBytes(t *net.TCPConn, request uint) int {
	var bytes int32                  // stays 0 after an error
	withDescriptor(t, func(fd int) { // a raw call, because it accompanies reads and writes
		_, _, _ = unix.RawSyscall(unix.SYS_IOCTL, uintptr(fd), uintptr(request), uintptr(unsafe.Pointer(&bytes)))
	})
	return int(bytes)
}

// ReceiveBufferBytes returns the size of the receive buffer.
func ReceiveBufferBytes(t *net.TCPConn) (bytes int) {
	withDescriptor(t, func(fd int) { bytes, _ = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF) })
	return bytes
}

// LimitUnsent makes writes wait while that many bytes have not been sent yet. Unlike a small send buffer, it does not
// limit the bytes in flight, and so costs a distant peer no throughput.
func LimitUnsent(t *net.TCPConn, bytes int) (undo func()) {
	set := func(value int) {
		withDescriptor(t, func(fd int) {
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, value) // the connection also works without it
		})
	}
	set(bytes)
	return func() { set(0) }
}

// LimitReceived fixes the size of the receive buffer. TCP_WINDOW_CLAMP would not do: it limits the bytes in flight, but
// lets the whole buffer fill.
func LimitReceived(t *net.TCPConn, bytes int) (undo func()) {
	var size, window int
	withDescriptor(t, func(fd int) {
		size, _ = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
		window, _ = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP)
	})
	_ = t.SetReadBuffer(bytes / 2) // Linux doubles the value; a read reports a closed socket
	return func() { withDescriptor(t, func(fd int) { resumeTuning(fd, size, window) }) }
}

// resumeTuning restores a receive buffer, and lets the kernel grow it again. The connection also works if a step fails.
func resumeTuning(fd, size, window int) {
	locks, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK)
	if err != nil { // before Linux 5.14 the size stays fixed, so take the largest that net.core.rmem_max allows
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, untunedBytes/2)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, untunedBytes)
		return
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, size/2)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, locks&^unix.SOCK_RCVBUF_LOCK)
	restored, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	if restored/2 < size/2 {
		// net.core.rmem_max has capped the size, and the kernel grows a buffer only when the peer exceeds its earlier
		// rate. But it also makes room for a low-water mark, and keeps that room.
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, window)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1)
	}
	// The kernel raises the clamp when it learns the overhead of the packets, but not while the size is fixed.
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, size)
}

// untunedBytes is the size up to which those older kernels grow a receive buffer by default.
const untunedBytes = 6 << 20

// withDescriptor calls f, unless the socket is closed.
func withDescriptor(t *net.TCPConn, f func(fd int)) {
	if raw, err := t.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
