// Package amqptest provides an AMQP 0-9-1 server and a frame-level client for tests.
package amqptest

import (
	"net"
	"testing"

	"warren/amqp"
	"warren/frontend"
	"warren/frontend/frontendtest"
)

// Config configures a test server. See frontendtest for the default timeouts.
type Config struct {
	AMQP     amqp.Config
	Frontend frontend.Config
}

func (c Config) protocol() *amqp.Protocol { return amqp.New(func() amqp.Config { return c.AMQP }) }

// Server serves AMQP on a loopback port.
type Server struct{ *frontendtest.Server }

// Serve runs a Server until the test ends. Each wrap adds a layer to the listener, such as TLS.
func Serve(t testing.TB, b frontend.Broker, c Config, wrap ...func(net.Listener) net.Listener) *Server {
	t.Helper()
	return &Server{frontendtest.Serve(t, b, c.Frontend, c.protocol(), wrap...)}
}

// Dial connects a Client.
func (s *Server) Dial(t testing.TB) *Client {
	t.Helper()
	c, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	return NewClient(t, c)
}

// Pipe serves one connection over a net.Pipe.
func Pipe(t testing.TB, b frontend.Broker, c Config) *Client {
	t.Helper()
	return NewClient(t, frontendtest.Pipe(t, b, c.Frontend, c.protocol()))
}
