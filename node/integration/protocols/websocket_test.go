package protocols

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness/client"
)

// webSocketClient is a byte stream over binary WebSocket messages. It skips text messages.
type webSocketClient struct {
	net.Conn
	unread bytes.Buffer
}

func (c *webSocketClient) Read(b []byte) (int, error) {
	if c.unread.Len() == 0 {
		message, err := wsutil.ReadServerBinary(c.Conn)
		if err != nil {
			return 0, err
		}
		c.unread.Write(message)
	}
	return c.unread.Read(b)
}

func (c *webSocketClient) Write(b []byte) (int, error) {
	return len(b), wsutil.WriteClientBinary(c.Conn, b)
}

func dialWebSocket(t *testing.T, n *nodetest.TLSNode, url, subprotocol string) io.ReadWriteCloser {
	t.Helper()
	dialer := ws.Dialer{Protocols: []string{subprotocol}, TLSConfig: &tls.Config{RootCAs: n.Roots}}
	nc, _, handshake, err := dialer.Dial(t.Context(), url)
	if err != nil || handshake.Protocol != subprotocol {
		t.Fatalf("%s: got subprotocol %q, %v", url, handshake.Protocol, err)
	}
	t.Cleanup(func() { nc.Close() })
	return &webSocketClient{Conn: nc}
}

func TestWebSocketCarriesAMQPAndSTOMP(t *testing.T) {
	t.Parallel()
	n := nodetest.StartTLSNodeWith(t, func(c *settings.Config) {
		c.WebAMQP.Listen, c.WebAMQP.TLS, c.WebAMQP.Path = "127.0.0.1:0", c.AMQPTLS, "/amqp"
		c.WebSTOMP.Listen, c.WebSTOMP.TLS, c.WebSTOMP.Binary = "127.0.0.1:0", c.AMQPTLS, true
	})
	body := strings.Repeat("x", 300_000) // several AMQP frames
	for i, scheme := range []string{"ws://", "wss://"} {
		socket := dialWebSocket(t, n, scheme+n.Ports.For(listener.WebAMQP)[i].Addr().String()+"/amqp", "amqp")
		conn, err := amqp091.Open(socket, amqp091.Config{Vhost: "/", SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}})
		if err != nil {
			t.Fatal(err)
		}
		ch := client.Open(t, conn)
		nodetest.Declare(t, ch, "q")
		stomp := dialWebSocket(t, n, scheme+n.Ports.For(listener.WebSTOMP)[i].Addr().String()+"/ws", "v12.stomp")
		_, _ = io.WriteString(stomp, "CONNECT\n\n\x00SEND\ndestination:/amq/queue/q\n\n"+body+"\x00DISCONNECT\nreceipt:bye\n\n\x00")
		if responses, _ := io.ReadAll(stomp); !bytes.Contains(responses, []byte("RECEIPT\nreceipt-id:bye")) {
			t.Fatalf("%s: got %q, want a receipt", scheme, responses)
		}
		if got := nodetest.GetBody(t, ch, "q"); got != body {
			t.Errorf("%s: got %d bytes, want %d", scheme, len(got), len(body))
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
}
