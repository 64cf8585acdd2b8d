package nodetest

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/node/certificate"
	"warren/node/listener"
	"warren/node/settings"
)

// TLSNode is a node that serves TLS, with the certificates that clients need.
type TLSNode struct {
	*Node
	Authority   *certificate.Authority
	Server, Ann certificate.Pair
	AMQPS       string // host:port
	HTTPS       string // https://host:port
	Roots       *x509.CertPool
}

// StartTLSNode starts a node for which client certificates are optional.
func StartTLSNode(t *testing.T) *TLSNode {
	t.Helper()
	return StartTLSNodeWith(t, func(*settings.Config) {})
}

// StartTLSNodeWith is like StartTLSNode, but calls change on the configuration.
func StartTLSNodeWith(t *testing.T, change func(*settings.Config)) *TLSNode {
	t.Helper()
	dir := t.TempDir()
	pair := func(name string) certificate.Pair {
		return certificate.Pair{CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+".key")}
	}
	a, err := certificate.NewAuthority("authority")
	s := &TLSNode{Authority: a, Server: pair("server"), Ann: pair("ann"), Roots: x509.NewCertPool()}
	ca := filepath.Join(dir, "ca.pem")
	if err := errors.Join(err, a.Write(ca), a.Issue("server", []string{"127.0.0.1"}, s.Server), a.Issue("ann", nil, s.Ann)); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(ca)
	if err != nil || !s.Roots.AppendCertsFromPEM(text) {
		t.Fatal("the authority's certificate cannot be read", err)
	}
	cfg := SingleNodeConfig(t, "secured")
	cfg.AMQPTLS = settings.Secure{Listen: "127.0.0.1:0", Options: certificate.Options{Pairs: []certificate.Pair{s.Server}, CAFile: ca, Verify: true, Depth: 1}}
	cfg.HTTPTLS = cfg.AMQPTLS
	cfg.Mechanisms, cfg.Certificates = []string{"PLAIN", "EXTERNAL"}, certificate.Naming{From: certificate.CommonName}
	change(&cfg)
	s.Node = Start(t, cfg).AwaitReady()
	s.AMQPS = s.Ports.For(listener.AMQP)[1].Addr().String()
	s.HTTPS = "https://" + s.Ports.For(listener.HTTP)[1].Addr().String()
	return s
}

// ClientConfig returns a configuration that trusts the authority and presents the given certificates.
func (s *TLSNode) ClientConfig(pairs ...certificate.Pair) *tls.Config {
	s.T.Helper()
	c := &tls.Config{RootCAs: s.Roots}
	for _, p := range pairs {
		pair, err := tls.LoadX509KeyPair(p.CertFile, p.KeyFile)
		if err != nil {
			s.T.Fatal(err)
		}
		c.Certificates = append(c.Certificates, pair)
	}
	return c
}

// AddUser adds a user without a password.
func (s *TLSNode) AddUser(name string, tags ...string) {
	s.T.Helper()
	s.AddUserWithAllPermissions(meta.UserPut{Name: name, Tags: tags})
}

// Dial opens an AMQP connection over TLS.
func (s *TLSNode) Dial(auth amqp091.Authentication, conf *tls.Config) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqps://"+s.AMQPS, amqp091.Config{TLSClientConfig: conf, SASL: []amqp091.Authentication{auth}})
}
