package protocols

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/certificate"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

func TestAMQPCertificateLogin(t *testing.T) {
	t.Parallel() // mostly waiting
	s := nodetest.StartTLSNode(t)
	if _, err := s.Dial(&amqp091.ExternalAuth{}, s.ClientConfig(s.Ann)); err == nil {
		t.Fatal("login succeeded with the certificate of an unknown user")
	}
	s.AddUser("ann", "monitoring")
	c, err := s.Dial(&amqp091.ExternalAuth{}, s.ClientConfig(s.Ann))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch := client.Open(t, c)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Error(err)
	}
	info := s.Source.Metrics.OwnConnections()[0]
	if info.User != "ann" || !info.SSL || info.AuthMechanism != "EXTERNAL" || *info.Subject != "CN=ann" || *info.ConnectionTLS.Protocol != "tlsv1.3" || *info.Hash != "aead" {
		t.Errorf("listed connection = %+v", info)
	}
	if _, err := s.Dial(&amqp091.ExternalAuth{}, s.ClientConfig()); err == nil {
		t.Error("EXTERNAL login succeeded without a certificate")
	}
	p, err := s.Dial(&amqp091.PlainAuth{Username: "guest", Password: "guest"}, s.ClientConfig())
	if err != nil {
		t.Fatalf("with a password: %v", err)
	}
	p.Close()
}

func TestHTTPCertificateLogin(t *testing.T) {
	s := nodetest.StartTLSNode(t)
	s.AddUser("ann", "monitoring")
	whoami := func(conf *tls.Config) (int, string) {
		t.Helper()
		c := http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
		defer c.CloseIdleConnections()
		r, err := c.Get(s.HTTPS + "/api/whoami")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, string(b)
	}
	if code, body := whoami(s.ClientConfig(s.Ann)); code != http.StatusOK || !strings.Contains(body, `"name":"ann"`) {
		t.Errorf("with a certificate: %d %s", code, body)
	}
	if code, body := whoami(s.ClientConfig()); code != http.StatusUnauthorized {
		t.Errorf("without a certificate: %d %s", code, body)
	}
}

func TestWrongProtocolDoesNotAffectOtherClients(t *testing.T) {
	s := nodetest.StartTLSNode(t)
	other, err := s.Dial(&amqp091.PlainAuth{Username: "guest", Password: "guest"}, s.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if _, err := amqp091.Dial("amqp://" + s.AMQPS); err == nil {
		t.Error("the TLS port accepted plaintext AMQP")
	}
	if _, err := amqp091.DialTLS("amqps://"+s.AMQP, s.ClientConfig()); err == nil {
		t.Error("the plaintext port accepted TLS")
	}
	for _, hello := range []string{"", "\x16", "\x16\x03\x01\x00\x05\x01", "\x16\x03\x01\xff\xff" + strings.Repeat("x", 70000), "GET / HTTP/1.1\r\n\r\n"} {
		c, err := net.Dial("tcp", s.AMQPS)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(c, hello) // the node may close the connection early
		_ = c.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, c)
		c.Close()
	}
	ch, err := other.Channel()
	if err != nil {
		t.Fatalf("existing connection: %v", err)
	}
	if _, err := ch.QueueDeclare("q", false, true, false, false, nil); err != nil {
		t.Error(err)
	}
}

func TestCertificateReloadKeepsConnections(t *testing.T) {
	s := nodetest.StartTLSNode(t)
	guest := &amqp091.PlainAuth{Username: "guest", Password: "guest"}
	oldConn, err := s.Dial(guest, s.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer oldConn.Close()
	if err := s.Authority.Issue("next", []string{"127.0.0.1"}, s.Server); err != nil {
		t.Fatal(err)
	}
	if err := s.ReloadCertificates(); err != nil {
		t.Fatal(err)
	}
	newConn, err := s.Dial(guest, s.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer newConn.Close()
	for c, want := range map[*amqp091.Connection]string{oldConn: "CN=server", newConn: "CN=next"} {
		if got := certificate.Subject(c.ConnectionState().PeerCertificates[0]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if _, err := c.Channel(); err != nil {
			t.Error(err)
		}
	}
	for _, l := range s.Reporter.Listeners() {
		if l.TLS && l.Certificates[0].Subject != "CN=next" {
			t.Errorf("listener still reports the old certificate: %+v", l)
		}
	}
}
