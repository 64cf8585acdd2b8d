package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/node/certificate"
	"warren/node/listener"
	"warren/node/settings"
	"warren/test/harness/client"
)

// tlsNode is a node that serves TLS, with the certificates that clients need.
type tlsNode struct {
	*testNode
	authority   *certificate.Authority
	server, ann certificate.Pair
	amqps       string // host:port
	https       string // https://host:port
	roots       *x509.CertPool
}

// startTLSNode starts a node for which client certificates are optional.
func startTLSNode(t *testing.T) *tlsNode {
	t.Helper()
	return startTLSNodeWith(t, func(*Config) {})
}

// startTLSNodeWith is like startTLSNode, but calls change on the configuration.
func startTLSNodeWith(t *testing.T, change func(*Config)) *tlsNode {
	t.Helper()
	dir := t.TempDir()
	pair := func(name string) certificate.Pair {
		return certificate.Pair{CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+".key")}
	}
	a, err := certificate.NewAuthority("authority")
	s := &tlsNode{authority: a, server: pair("server"), ann: pair("ann"), roots: x509.NewCertPool()}
	ca := filepath.Join(dir, "ca.pem")
	if err := errors.Join(err, a.Write(ca), a.Issue("server", []string{"127.0.0.1"}, s.server), a.Issue("ann", nil, s.ann)); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(ca)
	if err != nil || !s.roots.AppendCertsFromPEM(text) {
		t.Fatal("the authority's certificate cannot be read", err)
	}
	cfg := singleNodeConfig(t, "secured")
	cfg.AMQPTLS = settings.Secure{Listen: "127.0.0.1:0", Options: certificate.Options{Pairs: []certificate.Pair{s.server}, CAFile: ca, Verify: true, Depth: 1}}
	cfg.HTTPTLS = cfg.AMQPTLS
	cfg.Mechanisms, cfg.Certificates = []string{"PLAIN", "EXTERNAL"}, certificate.Naming{From: certificate.CommonName}
	change(&cfg)
	s.testNode = start(t, cfg).awaitReady()
	s.amqps = s.ports.For(listener.AMQP)[1].Addr().String()
	s.https = "https://" + s.ports.For(listener.HTTP)[1].Addr().String()
	return s
}

// clientConfig returns a configuration that trusts the authority and presents the given certificates.
func (s *tlsNode) clientConfig(pairs ...certificate.Pair) *tls.Config {
	s.t.Helper()
	c := &tls.Config{RootCAs: s.roots}
	for _, p := range pairs {
		pair, err := tls.LoadX509KeyPair(p.CertFile, p.KeyFile)
		if err != nil {
			s.t.Fatal(err)
		}
		c.Certificates = append(c.Certificates, pair)
	}
	return c
}

func (s *tlsNode) addUser(name string, tags ...string) {
	s.t.Helper()
	s.addUserWithAllPermissions(meta.UserPut{Name: name, Tags: tags})
}

func (r *testNode) addUserWithAllPermissions(user meta.UserPut) {
	r.t.Helper()
	for _, op := range []meta.Op{
		user,
		meta.PermissionSet{User: user.Name, VHost: "/", Configure: ".*", Write: ".*", Read: ".*"},
	} {
		if _, err := r.metadata.Administer(r.t.Context(), op); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (s *tlsNode) dial(auth amqp091.Authentication, conf *tls.Config) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqps://"+s.amqps, amqp091.Config{TLSClientConfig: conf, SASL: []amqp091.Authentication{auth}})
}

func TestAMQPCertificateLogin(t *testing.T) {
	t.Parallel() // mostly waiting
	s := startTLSNode(t)
	if _, err := s.dial(&amqp091.ExternalAuth{}, s.clientConfig(s.ann)); err == nil {
		t.Fatal("login succeeded with the certificate of an unknown user")
	}
	s.addUser("ann", "monitoring")
	c, err := s.dial(&amqp091.ExternalAuth{}, s.clientConfig(s.ann))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch := client.Open(t, c)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Error(err)
	}
	info := s.source.Metrics.OwnConnections()[0]
	if info.User != "ann" || !info.SSL || info.AuthMechanism != "EXTERNAL" || *info.Subject != "CN=ann" || *info.ConnectionTLS.Protocol != "tlsv1.3" || *info.Hash != "aead" {
		t.Errorf("listed connection = %+v", info)
	}
	if _, err := s.dial(&amqp091.ExternalAuth{}, s.clientConfig()); err == nil {
		t.Error("EXTERNAL login succeeded without a certificate")
	}
	p, err := s.dial(&amqp091.PlainAuth{Username: "guest", Password: "guest"}, s.clientConfig())
	if err != nil {
		t.Fatalf("with a password: %v", err)
	}
	p.Close()
}

func TestHTTPCertificateLogin(t *testing.T) {
	s := startTLSNode(t)
	s.addUser("ann", "monitoring")
	whoami := func(conf *tls.Config) (int, string) {
		t.Helper()
		c := http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
		defer c.CloseIdleConnections()
		r, err := c.Get(s.https + "/api/whoami")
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
	if code, body := whoami(s.clientConfig(s.ann)); code != http.StatusOK || !strings.Contains(body, `"name":"ann"`) {
		t.Errorf("with a certificate: %d %s", code, body)
	}
	if code, body := whoami(s.clientConfig()); code != http.StatusUnauthorized {
		t.Errorf("without a certificate: %d %s", code, body)
	}
}

func TestWrongProtocolDoesNotAffectOtherClients(t *testing.T) {
	s := startTLSNode(t)
	other, err := s.dial(&amqp091.PlainAuth{Username: "guest", Password: "guest"}, s.clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if _, err := amqp091.Dial("amqp://" + s.amqps); err == nil {
		t.Error("the TLS port accepted plaintext AMQP")
	}
	if _, err := amqp091.DialTLS("amqps://"+s.amqp, s.clientConfig()); err == nil {
		t.Error("the plaintext port accepted TLS")
	}
	for _, hello := range []string{"", "\x16", "\x16\x03\x01\x00\x05\x01", "\x16\x03\x01\xff\xff" + strings.Repeat("x", 70000), "GET / HTTP/1.1\r\n\r\n"} {
		c, err := net.Dial("tcp", s.amqps)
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
	s := startTLSNode(t)
	guest := &amqp091.PlainAuth{Username: "guest", Password: "guest"}
	oldConn, err := s.dial(guest, s.clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer oldConn.Close()
	if err := s.authority.Issue("next", []string{"127.0.0.1"}, s.server); err != nil {
		t.Fatal(err)
	}
	if err := s.ReloadCertificates(); err != nil {
		t.Fatal(err)
	}
	newConn, err := s.dial(guest, s.clientConfig())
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
	for _, l := range s.listenerInfos() {
		if l.TLS && l.Certificates[0].Subject != "CN=next" {
			t.Errorf("listener still reports the old certificate: %+v", l)
		}
	}
}
