package frontend

import (
	"net"
	"syscall"
	"testing"
)

func TestSocketOptionsApplied(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, tt := range []struct {
		socket Socket
		want   map[int]int // expected values by option; a negated key is a TCP option, others are SOL_SOCKET
	}{
		{Socket{}, map[int]int{-syscall.TCP_NODELAY: 1, syscall.SO_KEEPALIVE: 1}},
		{Socket{Delay: true, NoKeepAlive: true, SendBytes: 32768, ReceiveBytes: 65536}, map[int]int{
			-syscall.TCP_NODELAY: 0, syscall.SO_KEEPALIVE: 0, syscall.SO_SNDBUF: 2 * 32768, syscall.SO_RCVBUF: 2 * 65536, // Linux doubles the buffer sizes
		}},
		{Socket{Linger: true, LingerSeconds: 7}, map[int]int{syscall.SO_LINGER: 1}}, // GetsockoptInt reads only l_onoff
	} {
		client, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		nc, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		tt.socket.apply(nc)
		raw, err := nc.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		err = raw.Control(func(fd uintptr) {
			for option, want := range tt.want {
				level := syscall.SOL_SOCKET
				if option < 0 {
					level, option = syscall.IPPROTO_TCP, -option
				}
				if got, err := syscall.GetsockoptInt(int(fd), level, option); err != nil || got != want {
					t.Errorf("%+v: option %d at level %d = %d (%v), want %d", tt.socket, option, level, got, err, want)
				}
			}
		})
		if err != nil {
			t.Error(err)
		}
	}
}
