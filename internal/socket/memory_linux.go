package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// emptySocketBytes is about the size of the kernel's structures for a socket, its file and its entry in epoll.
const emptySocketBytes = 4 << 10

func kernelBytes(t *net.TCPConn) (bytes uint64) {
	withDescriptor(t, func(fd int) {
		received, _ := unix.IoctlGetInt(fd, unix.SIOCINQ)
		unacknowledged, _ := unix.IoctlGetInt(fd, unix.SIOCOUTQ)
		bytes = uint64(emptySocketBytes + received + unacknowledged)
	})
	return bytes
}

// LimitUnsent makes writes wait while that many bytes have not been sent yet. Unlike a small send buffer, it does not
// limit the bytes in flight, and so costs a distant peer no throughput.
func LimitUnsent(t *net.TCPConn, bytes int) {
	withDescriptor(t, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) // the connection also works without it
	})
}

// LimitReceived keeps the kernel from growing the receive buffer beyond that many bytes.
func LimitReceived(t *net.TCPConn, bytes int) {
	_ = t.SetReadBuffer(bytes / 2) // Linux doubles the value; a read reports a closed socket
}

// withDescriptor calls f, unless the socket is closed.
func withDescriptor(t *net.TCPConn, f func(fd int)) {
	if raw, err := t.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
