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

// loopbackPair returns both ends of a loopback connection.
func loopbackPair(t *testing.T) (client net.Conn, server *net.TCPConn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err = net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	other, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Close() })
	return client, other.(*net.TCPConn)
}

// testBuffers returns more buffers than one system call takes, and more bytes than a socket holds. Some are
// empty.
func testBuffers() (bufs net.Buffers) {
	for i := range 3000 {
		bufs = append(bufs, bytes.Repeat([]byte{byte(i)}, i%7*i%9000))
	}
	return append(bufs, bytes.Repeat([]byte("long"), 4<<20), nil)
}

func TestWriteMethodsPreserveData(t *testing.T) {
	for name, write := range map[string]func(c net.Conn, bufs net.Buffers) error{
		"Write": func(c net.Conn, bufs net.Buffers) error {
			_, err := io.Copy(struct{ io.Writer }{c}, bytes.NewReader(slices.Concat(bufs...)))
			return err
		},
		"WriteAll": func(c net.Conn, bufs net.Buffers) error { return c.(VectorWriter).WriteAll(bufs) },
		"WriteNow and the rest": func(c net.Conn, bufs net.Buffers) error {
			return c.(VectorWriter).WriteAll(c.(VectorWriter).WriteNow(bufs))
		},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := loopbackPair(t)
			written := make(chan error, 1)
			go func() { written <- errors.Join(write(Wrap(client), testBuffers()), client.Close()) }()
			got, err := io.ReadAll(Wrap(server))
			if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, slices.Concat(testBuffers()...)) {
				t.Errorf("received data differs (%d bytes): %v", len(got), err)
			}
		})
	}
}

func TestWriteNowDoesNotBlock(t *testing.T) {
	client, _ := loopbackPair(t)
	for c := Wrap(client).(VectorWriter); c.WriteNow(testBuffers()) == nil; {
		t.Log("the kernel accepted all data; writing more")
	}
}

func TestErrorsMatchNetPackage(t *testing.T) {
	past := time.Unix(1, 0)
	for _, c := range []struct {
		name        string
		disrupt     func(client net.Conn, server *net.TCPConn)
		wantReadErr error // nil if it depends on the system
	}{
		{"the peer has closed", func(_ net.Conn, server *net.TCPConn) { server.Close() }, io.EOF},
		{"the peer has reset", func(_ net.Conn, server *net.TCPConn) { server.SetLinger(0); server.Close() }, nil},
		{"closed locally", func(client net.Conn, _ *net.TCPConn) { client.Close() }, net.ErrClosed},
		{"deadline exceeded", func(client net.Conn, _ *net.TCPConn) { client.SetDeadline(past) }, os.ErrDeadlineExceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			var errs [2][2]string
			for i, wrap := range []func(net.Conn) net.Conn{Wrap, func(c net.Conn) net.Conn { return c }} {
				client, server := loopbackPair(t)
				conn := wrap(client)
				go c.disrupt(client, server) // before the read, or while it waits
				_, err := conn.Read(make([]byte, 1))
				if c.wantReadErr != nil && !errors.Is(err, c.wantReadErr) {
					t.Errorf("a read: %v, want %v", err, c.wantReadErr)
				}
				errs[i][0] = errorText(err)
				for err = nil; err == nil; runtime.Gosched() {
					_, err = conn.Write([]byte("x"))
				}
				errs[i][1] = errorText(err)
			}
			if errs[0] != errs[1] {
				t.Errorf("read and write errors = %q, want %q as from package net", errs[0], errs[1])
			}
		})
	}
}

// errorText returns the text of err without addresses.
func errorText(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op + " " + op.Net + ": " + op.Err.Error()
	}
	return err.Error()
}

func TestNonTCPConnectionIsNotWrapped(t *testing.T) {
	client, server := net.Pipe()
	defer client.Close()
	defer server.Close()
	if Wrap(client) != client {
		t.Error("a pipe was wrapped")
	}
}
