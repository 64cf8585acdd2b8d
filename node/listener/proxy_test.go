package listener

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// fakeConn is a connection from peer that delivers the bytes of in and then EOF.
type fakeConn struct {
	net.Conn
	peer string
	in   io.Reader
}

func (s *fakeConn) Read(b []byte) (int, error)      { return s.in.Read(b) }
func (s *fakeConn) SetReadDeadline(time.Time) error { return nil }
func (s *fakeConn) RemoteAddr() net.Addr            { return mustResolveTCP(s.peer) }
func (s *fakeConn) LocalAddr() net.Addr             { return mustResolveTCP("198.51.100.1:5672") }

func mustResolveTCP(s string) net.Addr {
	a, err := net.ResolveTCPAddr("tcp", s)
	if err != nil {
		panic(err)
	}
	return a
}

// v2Signature is the start of a version 2 header.
const v2Signature = "\r\n\r\n\x00\r\nQUIT\n"

func TestPROXYHeaderSetsClientAddress(t *testing.T) {
	const local, remote = "127.0.0.1:9", "198.51.100.7:9"
	for _, tt := range []struct{ name, proxy, sent, client, err string }{
		{"version 1", remote, "PROXY TCP4 203.0.113.9 192.0.2.1 4711 5672\r\nAMQP", "203.0.113.9:4711", ""},
		{"version 1 with IPv6", remote, "PROXY TCP6 2001:db8::1 2001:db8::2 4711 5672\r\nAMQP", "[2001:db8::1]:4711", ""},
		{"version 2", remote, v2Signature + "\x21\x11\x00\x0c\xcb\x00\x71\x09\xc0\x00\x02\x01\x12\x67\x16\x28AMQP", "203.0.113.9:4711", ""},
		{"health check by the proxy", remote, v2Signature + "\x20\x00\x00\x00AMQP", remote, ""},
		{"loopback client from a local proxy", local, "PROXY TCP4 127.0.0.1 127.0.0.1 4711 5672\r\nAMQP", "127.0.0.1:4711", ""},
		{"loopback client from a remote proxy", remote, "PROXY TCP4 127.0.0.1 127.0.0.1 4711 5672\r\nAMQP", remote, "a remote proxy reported a loopback"},
		{"IPv6 loopback client from a remote proxy", remote, "PROXY TCP6 ::ffff:127.0.0.1 ::1 4711 5672\r\nAMQP", remote, "PROXY header"},
		{"Unix socket client from a remote proxy", remote, v2Signature + "\x21\x31\x00\xd8" + strings.Repeat("x", 216) + "AMQP", remote, "not a TCP address"},
		{"no header", remote, "AMQP\x00\x00\x09\x01", remote, "no PROXY header"},
		{"truncated header", remote, "PROXY TCP4 203.0", remote, "PROXY header"},
		{"unterminated header", remote, "PROXY TCP4 " + strings.Repeat("2", 500), remote, "PROXY header"},
		{"oversized header", remote, v2Signature + "\x21\x11\xff\xff" + strings.Repeat("x", 70000), remote, "PROXY header"},
		{"no data", remote, "", remote, "EOF"},
	} {
		c := &proxyConn{Conn: &fakeConn{peer: tt.proxy, in: strings.NewReader(tt.sent)}}
		rest, err := io.ReadAll(struct{ io.Reader }{c})
		if tt.err == "" && (err != nil || string(rest) != "AMQP") {
			t.Errorf("%s: read %q, %v; want the data after the header", tt.name, rest, err)
		}
		if tt.err != "" && tt.err != "EOF" && (err == nil || !strings.Contains(err.Error(), tt.err)) {
			t.Errorf("%s: got error %v, want %q in it", tt.name, err, tt.err)
		}
		if got := c.RemoteAddr().String(); got != tt.client {
			t.Errorf("%s: the client is %s, want %s", tt.name, got, tt.client)
		}
	}
}

// FuzzPROXYHeader checks that no input corrupts the data after the header or yields a loopback address for a
// remote client.
func FuzzPROXYHeader(f *testing.F) {
	const remote = "198.51.100.7:9"
	f.Add("PROXY TCP4 203.0.113.9 192.0.2.1 4711 5672\r\nAMQP")
	f.Add("PROXY TCP6 ::ffff:127.0.0.1 ::1 4711 5672\r\nAMQP")
	f.Add("PROXY UNKNOWN\r\nAMQP")
	f.Add(v2Signature + "\x21\x11\x00\x0c\xcb\x00\x71\x09\xc0\x00\x02\x01\x12\x67\x16\x28AMQP")
	f.Add(v2Signature + "\x21\x21\x00\x27" + strings.Repeat("\x20", 36) + "\x04\x00\x00AMQP") // with a TLV after the addresses
	f.Add(v2Signature + "\x20\x00\x00\x00AMQP")
	f.Fuzz(func(t *testing.T, sent string) {
		c := &proxyConn{Conn: &fakeConn{peer: remote, in: strings.NewReader(sent)}}
		rest, err := io.ReadAll(struct{ io.Reader }{c})
		client, ok := c.RemoteAddr().(*net.TCPAddr)
		if !ok || client.IP.IsLoopback() || c.LocalAddr() == nil {
			t.Errorf("remote address = %v, local address = %v", c.RemoteAddr(), c.LocalAddr())
		}
		if err != nil && (len(rest) > 0 || client.String() != remote) {
			t.Errorf("read %q from %s despite the error %v", rest, client, err)
		}
		if !strings.HasSuffix(sent, string(rest)) || err == nil && sent != "" && len(rest) == len(sent) {
			t.Errorf("read %q, want the data after the header", rest)
		}
	})
}
