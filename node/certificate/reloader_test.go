package certificate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// testPKI is an authority with its server and client certificates in a temporary directory.
type testPKI struct {
	*Authority
	dir    string
	server Options
}

func (pki *testPKI) path(file string) string { return filepath.Join(pki.dir, file) }

func (pki *testPKI) pairPaths(name string) Pair {
	return Pair{CertFile: pki.path(name + ".pem"), KeyFile: pki.path(name + ".key")}
}

// issue writes a certificate, which is for a server if hosts is not empty.
func (pki *testPKI) issue(t *testing.T, name string, hosts ...string) Pair {
	t.Helper()
	p := pki.pairPaths(name)
	if err := pki.Issue(name, hosts, p); err != nil {
		t.Fatal(err)
	}
	return p
}

func newTestPKI(t *testing.T) *testPKI {
	t.Helper()
	a, err := NewAuthority("authority")
	if err != nil {
		t.Fatal(err)
	}
	pki := &testPKI{Authority: a, dir: t.TempDir()}
	if err := a.Write(pki.path("ca.pem")); err != nil {
		t.Fatal(err)
	}
	pki.server = Options{Pairs: []Pair{pki.issue(t, "server", "localhost")}, Depth: 10}
	return pki
}

// clientConfig returns a configuration that trusts the authority and presents the given certificates.
func (pki *testPKI) clientConfig(t *testing.T, pairs ...Pair) *tls.Config {
	t.Helper()
	c := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	c.RootCAs.AddCert(pki.cert)
	for _, p := range pairs {
		pair, err := tls.LoadX509KeyPair(p.CertFile, p.KeyFile)
		if err != nil {
			t.Fatal(err)
		}
		c.Certificates = append(c.Certificates, pair)
	}
	return c
}

// handshake runs a TLS handshake and returns the client's connection state and the errors of both sides.
func handshake(t *testing.T, reloader *Reloader, client *tls.Config) (state tls.ConnectionState, serverErr, clientErr error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	serverDone := make(chan error, 1)
	go func() {
		c, err := tls.NewListener(ln, reloader.Config()).Accept()
		if err != nil {
			serverDone <- err
			return
		}
		defer c.Close()
		err = c.(*tls.Conn).Handshake()
		c.Write([]byte("x"))
		serverDone <- err
	}()
	raw, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	c := tls.Client(raw, client)
	if clientErr = c.Handshake(); clientErr == nil {
		_, clientErr = io.ReadFull(c, make([]byte, 1)) // with TLS 1.3 a rejection arrives after the handshake
	}
	raw.Close()
	return c.ConnectionState(), <-serverDone, clientErr
}

func mustNewReloader(t *testing.T, o Options, log io.Writer) *Reloader {
	t.Helper()
	reloader, err := NewReloader(o, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return reloader
}

func TestInsecureVersionsAndCiphersRejected(t *testing.T) {
	pki := newTestPKI(t)
	reloader := mustNewReloader(t, pki.server, io.Discard)
	for _, tt := range []struct {
		name    string
		version uint16
		cipher  uint16
		ok      bool
	}{
		{"TLS 1.0", tls.VersionTLS10, 0, false},
		{"TLS 1.1", tls.VersionTLS11, 0, false},
		{"TLS 1.2", tls.VersionTLS12, 0, true},
		{"TLS 1.3", tls.VersionTLS13, 0, true},
		{"a cipher without authenticated encryption", tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, false},
		{"a cipher without forward secrecy", tls.VersionTLS12, tls.TLS_RSA_WITH_AES_128_GCM_SHA256, false},
	} {
		c := pki.clientConfig(t)
		c.MinVersion, c.MaxVersion = tt.version, tt.version
		if tt.cipher != 0 {
			c.CipherSuites = []uint16{tt.cipher}
		}
		if _, _, err := handshake(t, reloader, c); (err == nil) != tt.ok {
			t.Errorf("%s: got %v, want success = %v", tt.name, err, tt.ok)
		}
	}
}

func TestClientCertificateVerification(t *testing.T) {
	pki, other := newTestPKI(t), newTestPKI(t)
	trusted, untrusted := pki.issue(t, "known"), other.issue(t, "stranger")
	for _, tt := range []struct {
		name            string
		verify, require bool
		pairs           []Pair
		ok              bool
	}{
		{"not requested, none sent", false, false, nil, true},
		{"optional, none sent", true, false, nil, true},
		{"optional, untrusted sent", true, false, []Pair{untrusted}, false},
		{"required, none sent", true, true, nil, false},
		{"required, untrusted sent", true, true, []Pair{untrusted}, false},
		{"required, trusted sent", true, true, []Pair{trusted}, true},
	} {
		o := pki.server
		o.CAFile, o.Verify, o.Require = pki.path("ca.pem"), tt.verify, tt.require
		client := pki.clientConfig(t, tt.pairs...)
		// Force the client to send its certificate, even if the server does not list its authority.
		client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if len(client.Certificates) == 0 {
				return &tls.Certificate{}, nil
			}
			return &client.Certificates[0], nil
		}
		if _, err, _ := handshake(t, mustNewReloader(t, o, io.Discard), client); (err == nil) != tt.ok {
			t.Errorf("%s: got %v, want success = %v", tt.name, err, tt.ok)
		}
	}
}

func TestReloadAppliesToNewConnections(t *testing.T) {
	pki := newTestPKI(t)
	var log bytes.Buffer
	reloader := mustNewReloader(t, pki.server, &log)
	subject := func() string {
		t.Helper()
		s, _, err := handshake(t, reloader, pki.clientConfig(t))
		if err != nil {
			t.Fatal(err)
		}
		return Subject(s.PeerCertificates[0])
	}
	if got := subject(); got != "CN=server" {
		t.Fatalf("subject = %s, want CN=server", got)
	}
	if err := pki.Issue("next", []string{"localhost"}, pki.server.Pairs[0]); err != nil {
		t.Fatal(err)
	}
	if err := reloader.Reload(); err != nil {
		t.Fatal(err)
	}
	if got := subject(); got != "CN=next" {
		t.Errorf("subject after the reload = %s, want CN=next", got)
	}
	if err := os.WriteFile(pki.server.Pairs[0].KeyFile, []byte("half a k"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := reloader.Reload(); err == nil {
			t.Error("Reload with a corrupt key succeeded")
		}
	}
	if got := subject(); got != "CN=next" {
		t.Errorf("subject after a failed reload = %s, want CN=next", got)
	}
	if got := strings.Count(log.String(), "level=WARN"); got != 1 {
		t.Errorf("corrupt key logged %d times, want 1:\n%s", got, log.String())
	}
}

func TestCertificateSelectedByServerName(t *testing.T) {
	pki := newTestPKI(t)
	o := pki.server
	o.Pairs = append(o.Pairs, pki.issue(t, "second", "second.example.com"))
	reloader := mustNewReloader(t, o, io.Discard)
	for host, want := range map[string]string{"localhost": "CN=server", "second.example.com": "CN=second"} {
		c := pki.clientConfig(t)
		c.ServerName = host
		s, _, err := handshake(t, reloader, c)
		if err != nil {
			t.Fatalf("%s: %v", host, err)
		}
		if got := Subject(s.PeerCertificates[0]); got != want {
			t.Errorf("%s gets %s, want %s", host, got, want)
		}
	}
}

func TestNewReloaderErrors(t *testing.T) {
	pki := newTestPKI(t)
	server := pki.server.Pairs[0]
	textFile := pki.path("text")
	if err := os.WriteFile(textFile, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		o    Options
		want string
	}{
		{Options{}, "no certificate is configured"},
		{Options{Pairs: []Pair{{CertFile: server.CertFile}}}, "needs both certfile and keyfile"},
		{Options{Pairs: []Pair{server}, Verify: true}, "needs cacertfile"},
		{Options{Pairs: []Pair{server}, Require: true}, "needs verify = verify_peer"},
		{Options{Pairs: []Pair{{CertFile: "/no/such", KeyFile: server.KeyFile}}}, "/no/such: no such file"},
		{Options{Pairs: []Pair{{CertFile: textFile, KeyFile: server.KeyFile}}}, "the file contains no certificate"},
		{Options{Pairs: []Pair{{CertFile: server.CertFile, KeyFile: textFile}}}, "the file contains no private key"},
		{Options{Pairs: []Pair{{CertFile: server.CertFile, KeyFile: pki.issue(t, "other", "x").KeyFile}}}, "does not match the first certificate"},
		{Options{Pairs: []Pair{server}, CAFile: textFile}, "the file contains no certificate"},
	} {
		if _, err := NewReloader(tt.o, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want %q in it", err, tt.want)
		}
	}
}

func TestParseCipherAndVersion(t *testing.T) {
	for name, want := range map[string]uint16{
		"ECDHE-RSA-AES256-GCM-SHA384":           tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		"ECDHE-ECDSA-CHACHA20-POLY1305":         tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
		"ECDHE-RSA-AES128-SHA":                  tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,
	} {
		if got, err := ParseCipher(name); got != want {
			t.Errorf("%s: got %s (%v)", name, tls.CipherSuiteName(got), err)
		}
	}
	if _, err := ParseCipher("DHE-RSA-AES128-SHA"); !errors.Is(err, ErrUnsupported) {
		t.Errorf("unsupported cipher: got %v", err)
	}
	if _, err := ParseVersion("tlsv1.1"); !errors.Is(err, ErrUnsupported) {
		t.Errorf("tlsv1.1: got %v", err)
	}
}
