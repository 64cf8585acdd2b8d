package socket

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"warren/internal/testwait"
)

func dialSilentPeer(t *testing.T) *net.TCPConn {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	c, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestLimitUnsentBoundsKernelMemory(t *testing.T) {
	c := dialSilentPeer(t)
	const limit = 16 << 10
	LimitUnsent(c, limit)
	w, block := Wrap(c).(VectorWriter), make([]byte, 1<<20)
	testwait.For(t, "the socket to fill", func() bool {
		return w.WriteNow(net.Buffers{block}) != nil && SendQueueBytes(c) >= limit
	})
	if got := SendQueueBytes(c); got > 512<<10 { // without the limit, a socket on loopback takes several MiB
		t.Errorf("the socket of a peer that does not read holds %d bytes", got)
	}
}

func TestUndoneReceiveLimitLeavesBufferToKernel(t *testing.T) {
	c := dialSilentPeer(t)
	option := func(name int) (value int) {
		var err error
		withDescriptor(c, func(fd int) { value, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, name) })
		if err != nil {
			t.Skip("needs Linux 5.14:", err)
		}
		return value
	}
	withDescriptor(c, func(fd int) { // grows the buffer, as a fast peer would
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, 16<<20)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1)
	})
	const limit = 32 << 10
	before := option(unix.SO_RCVBUF)
	undo := LimitReceived(c, limit)
	if got := option(unix.SO_RCVBUF); got != limit {
		t.Errorf("the limited buffer has %d bytes, want %d", got, limit)
	}
	undo()
	locks, size, lowWater := option(unix.SO_BUF_LOCK), option(unix.SO_RCVBUF), option(unix.SO_RCVLOWAT)
	if locks != 0 || size < before-1 || lowWater != 1 {
		t.Errorf("locks %d, size %d, low-water mark %d; want 0, %d and 1", locks, size, lowWater, before)
	}
}
