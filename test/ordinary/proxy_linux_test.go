package ordinary

import (
	"context"
	"io"
	"net"
	"testing"

	"warren/test/ordinary/app"
)

// startProxy starts a TCP proxy that gives connections to its backends in turn, and returns its address.
func (n *network) startProxy(t *testing.T, backends []app.Dialer) string {
	address := n.freeAddress(t)
	var listener net.Listener
	must(t, n.do(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for i := 0; ; i++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(t.Context(), client, backends[i%len(backends)])
		}
	}()
	return address
}

// relay copies in both directions until one side closes. The client notices any failure.
func relay(ctx context.Context, client net.Conn, backend app.Dialer) {
	defer client.Close()
	server, err := backend(ctx)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	_, _ = io.Copy(client, server)
}
