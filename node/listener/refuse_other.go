//go:build !linux

package listener

import "net"

// stopListening closes a listener. Only Linux can keep its port bound without listening.
func stopListening(ln net.Listener) error { return ln.Close() }

// resumeListening undoes stopListening. It fails if another process has taken the port.
func resumeListening(ln net.Listener) (net.Listener, error) {
	return net.Listen("tcp", ln.Addr().String())
}
