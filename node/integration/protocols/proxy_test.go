package protocols

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
)

// remoteProxyHeader is the header that a proxy sends for a client on another machine.
const remoteProxyHeader = "PROXY TCP4 203.0.113.9 192.0.2.1 4711 5672\r\n"

// dialProxied connects like a proxy that sends header first.
func dialProxied(address, header, user string, tlsConfig *tls.Config) (*amqp091.Connection, error) {
	scheme := "amqp://"
	if tlsConfig != nil {
		scheme = "amqps://"
	}
	return amqp091.DialConfig(scheme+user+":"+user+"@"+address, amqp091.Config{
		TLSClientConfig: tlsConfig,
		Dial: func(network, address string) (net.Conn, error) {
			c, err := net.Dial(network, address)
			if err != nil {
				return nil, err
			}
			_ = c.SetDeadline(time.Now().Add(nodetest.WaitTimeout))
			_, err = io.WriteString(c, header)
			return c, err
		},
	})
}

func TestProxyProtocolReportsClientAddress(t *testing.T) {
	t.Parallel() // mostly waiting
	s := nodetest.StartTLSNodeWith(t, func(c *settings.Config) { c.ProxyProtocol = true })
	s.AddUserWithAllPermissions(meta.UserPut{Name: "bob", PasswordHash: meta.HashPassword([4]byte{1}, "bob")})
	for _, port := range s.Ports.For(listener.AMQP) {
		var tlsConfig *tls.Config
		if port.TLS != nil {
			tlsConfig = s.ClientConfig()
		}
		address := port.Addr().String()
		c, err := dialProxied(address, remoteProxyHeader, "bob", tlsConfig)
		if err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the connection in the list", func() bool { return len(s.Source.Metrics.OwnConnections()) == 1 })
		if conns := s.Source.Metrics.OwnConnections(); conns[0].PeerHost != "203.0.113.9" || conns[0].Name != "203.0.113.9:4711 -> 192.0.2.1:5672" {
			t.Errorf("listed connections = %+v, want the client's address from the header", conns)
		}
		c.Close()
		nodetest.Await(t, "the end of the connection", func() bool { return len(s.Source.Metrics.OwnConnections()) == 0 })
		if _, err := dialProxied(address, remoteProxyHeader, "guest", tlsConfig); err == nil {
			t.Error("guest could log in from another machine")
		}
		if _, err := dialProxied(address, "", "bob", tlsConfig); err == nil {
			t.Error("a client without a header was accepted")
		}
	}
}

func TestMissingProxyHeaderTimesOut(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.ProxyProtocol, cfg.HandshakeTimeout = true, 50*time.Millisecond
		n := nodetest.Start(t, cfg).AwaitReady()
		for _, partialHeader := range []string{"", "\r\n\r\n\x00\r\nQUIT\n\x21"} {
			c, err := n.DialTCP("tcp", n.AMQP)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_ = c.SetReadDeadline(time.Now().Add(nodetest.WaitTimeout))
			if _, err := io.WriteString(c, partialHeader); err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(c); err != nil || len(got) > 0 {
				t.Errorf("after the partial header %q: read %q, %v; want a close without data", partialHeader, got, err)
			}
		}
	})
}
