package socket

import (
	"net"
	"testing"

	"warren/internal/testwait"
)

func TestLimitUnsentBoundsKernelMemory(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const limit = 16 << 10
	LimitUnsent(c, limit)
	w, block := Wrap(c).(VectorWriter), make([]byte, 1<<20)
	testwait.For(t, "the socket to fill", func() bool {
		return w.WriteNow(net.Buffers{block}) != nil && KernelBytes(c) > limit
	})
	if got := KernelBytes(c); got > 512<<10 { // without the limit, a socket on loopback takes several MiB
		t.Errorf("the socket of a peer that does not read holds %d bytes", got)
	}
}
