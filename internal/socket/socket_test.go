package socket

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"
)

// pair is a connection of this machine with itself.
func pair(t *testing.T) (near net.Conn, far *net.TCPConn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err = net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	other, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Close() })
	return near, other.(*net.TCPConn)
}

// pieces are more than one system call takes, and more than a connection holds. Some are empty.
func pieces() (bufs net.Buffers) {
	for i := range 3000 {
		bufs = append(bufs, bytes.Repeat([]byte{byte(i)}, i%7*i%9000))
	}
	return append(bufs, bytes.Repeat([]byte("long"), 4<<20), nil)
}

func TestBytesArriveWholeAndInOrderHoweverTheyAreWritten(t *testing.T) {
	for name, write := range map[string]func(c net.Conn, bufs net.Buffers) error{
		"Write": func(c net.Conn, bufs net.Buffers) error {
			_, err := io.Copy(struct{ io.Writer }{c}, bytes.NewReader(slices.Concat(bufs...)))
			return err
		},
		"WriteAll": func(c net.Conn, bufs net.Buffers) error { return c.(Gatherer).WriteAll(bufs) },
		"WriteNow and the rest": func(c net.Conn, bufs net.Buffers) error {
			return c.(Gatherer).WriteAll(c.(Gatherer).WriteNow(bufs))
		},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := pair(t)
			written := make(chan error, 1)
			go func() { written <- errors.Join(write(Quick(near), pieces()), near.Close()) }()
			got, err := io.ReadAll(Quick(far))
			if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, slices.Concat(pieces()...)) {
				t.Errorf("%d other bytes have arrived: %v", len(got), err)
			}
		})
	}
}

func TestWriteNowDoesNotWaitForAPeerThatDoesNotRead(t *testing.T) {
	near, _ := pair(t)
	for c := Quick(near).(Gatherer); c.WriteNow(pieces()) == nil; {
		t.Log("the kernel has taken it all")
	}
}

func TestErrorsAreThoseOfGosOwnConnections(t *testing.T) {
	past := time.Unix(1, 0)
	for _, c := range []struct {
		what string
		harm func(near net.Conn, far *net.TCPConn)
		is   error // of a read; nil if that depends on the system
	}{
		{"the peer has closed", func(_ net.Conn, far *net.TCPConn) { far.Close() }, io.EOF},
		{"the peer has reset", func(_ net.Conn, far *net.TCPConn) { far.SetLinger(0); far.Close() }, nil},
		{"it is closed", func(near net.Conn, _ *net.TCPConn) { near.Close() }, net.ErrClosed},
		{"its time is over", func(near net.Conn, _ *net.TCPConn) { near.SetDeadline(past) }, os.ErrDeadlineExceeded},
	} {
		t.Run(c.what, func(t *testing.T) {
			var said [2][2]string
			for i, wrap := range []func(net.Conn) net.Conn{Quick, func(c net.Conn) net.Conn { return c }} {
				near, far := pair(t)
				conn := wrap(near)
				go c.harm(near, far) // before the read, or while it waits
				_, err := conn.Read(make([]byte, 1))
				if c.is != nil && !errors.Is(err, c.is) {
					t.Errorf("a read: %v, want %v", err, c.is)
				}
				said[i][0] = kind(err)
				for err = nil; err == nil; runtime.Gosched() {
					_, err = conn.Write([]byte("x"))
				}
				said[i][1] = kind(err)
			}
			if said[0] != said[1] {
				t.Errorf("a read and a write say %q, and Go's own %q", said[0], said[1])
			}
		})
	}
}

// kind is an error without the addresses in it.
func kind(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op + " " + op.Net + ": " + op.Err.Error()
	}
	return err.Error()
}

func TestOtherConnectionsStayAsTheyAre(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	if Quick(near) != near {
		t.Error("a pipe was taken for a socket")
	}
}
