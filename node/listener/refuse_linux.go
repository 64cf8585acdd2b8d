package listener

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// backlog is the length of the accept queue. The kernel caps it at net.core.somaxconn.
const backlog = 4096

// stopListening makes a listener refuse connections but keep its port. On Linux, a socket that is shut down for
// reading stops listening and stays bound.
func stopListening(ln net.Listener) error {
	return withSocketFD(ln, func(fd int) error {
		// Without SO_REUSEADDR no other socket can bind the port meanwhile.
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0); err != nil {
			return err
		}
		return unix.Shutdown(fd, unix.SHUT_RD)
	})
}

// resumeListening undoes stopListening.
func resumeListening(ln net.Listener) (net.Listener, error) {
	return ln, withSocketFD(ln, func(fd int) error {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
			return err
		}
		return unix.Listen(fd, backlog)
	})
}

func withSocketFD(ln net.Listener, fn func(fd int) error) error {
	t, ok := ln.(*net.TCPListener)
	if !ok {
		return errors.New("not a TCP listener")
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return err
	}
	var fnErr error
	if err := raw.Control(func(fd uintptr) { fnErr = fn(int(fd)) }); err != nil {
		return err
	}
	return fnErr
}
