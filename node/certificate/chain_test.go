package certificate

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"os"
	"strings"
	"testing"
	"time"
)

// intermediate returns a new authority signed by a.
func intermediate(t *testing.T, a *Authority, name string) *Authority {
	t.Helper()
	c := newTemplate(name)
	c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign
	cert, key, err := sign(c, a.cert, a.key)
	if err != nil {
		t.Fatal(err)
	}
	return &Authority{cert, key}
}

// resign returns the certificate of a with a different issuer and expiry time.
func resign(t *testing.T, a, by *Authority, notAfter time.Time) *x509.Certificate {
	t.Helper()
	c := *a.cert
	c.NotAfter = notAfter
	der, err := x509.CreateCertificate(rand.Reader, &c, by.cert, a.key.Public(), by.key)
	if err != nil {
		t.Fatal(err)
	}
	out, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func writeCertificates(t *testing.T, file string, all ...*x509.Certificate) string {
	t.Helper()
	var text []byte
	for _, c := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func commonNames(all []*x509.Certificate) string {
	var names []string
	for _, c := range all {
		names = append(names, c.Subject.CommonName)
	}
	return strings.Join(names, " ")
}

func TestListenerSendsOnlyItsOwnChain(t *testing.T) {
	f := newTestPKI(t)
	upper := intermediate(t, f.Authority, "upper")
	lower := intermediate(t, upper, "lower")
	sameName, other := intermediate(t, upper, "lower"), intermediate(t, f.Authority, "other")
	expired := resign(t, lower, upper, time.Now().Add(-time.Minute))
	pair := f.server.Pairs[0]
	if err := lower.Issue("server", []string{"localhost"}, pair); err != nil {
		t.Fatal(err)
	}
	f.server.CAFile = writeCertificates(t, f.path("bundle.pem"), other.cert, f.cert, sameName.cert, expired, upper.cert, lower.cert)
	k := mustNewReloader(t, f.server, io.Discard)
	wantChain := func(k *Reloader, want string) []*x509.Certificate {
		t.Helper()
		seen, _, err := handshake(t, k, f.client(t))
		if got := commonNames(seen.PeerCertificates); err != nil || got != want {
			t.Fatalf("the client got %q, %v; want %q", got, err, want)
		}
		return seen.PeerCertificates
	}
	wantChain(k, "server lower upper authority")

	if err := other.Issue("server", []string{"localhost"}, pair); err != nil {
		t.Fatal(err)
	}
	if err := k.Reload(); err != nil {
		t.Fatal(err)
	}
	chain := wantChain(k, "server other authority")

	withIssuers := Options{Pairs: f.server.Pairs, IssuersFile: f.server.CAFile, CAFile: writeCertificates(t, f.path("clients.pem"), lower.cert), Verify: true}
	wantChain(mustNewReloader(t, withIssuers, io.Discard), "server other authority")
	client := f.client(t, f.issue(t, "client"))
	client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &client.Certificates[0], nil }
	if _, err, _ := handshake(t, mustNewReloader(t, withIssuers, io.Discard), client); err == nil {
		t.Error("accepted a client certificate signed by an authority in IssuersFile")
	}

	writeCertificates(t, pair.CertFile, chain[:2]...)
	wantChain(mustNewReloader(t, f.server, io.Discard), "server other")
}

func TestCrossSignedAuthoritiesSentOnce(t *testing.T) {
	f := newTestPKI(t)
	second := intermediate(t, f.Authority, "second")
	cert, err := f.server.Pairs[0].read()
	if err != nil {
		t.Fatal(err)
	}
	completeChain(cert, []*x509.Certificate{resign(t, f.Authority, second, time.Now().Add(time.Hour)), second.cert})
	if len(cert.Certificate) != 3 {
		t.Errorf("the chain has %d certificates, want 3", len(cert.Certificate))
	}
}

func TestClientSendsItsChain(t *testing.T) {
	f := newTestPKI(t)
	between := intermediate(t, f.Authority, "between")
	c := Client{Pair: f.pair("client"), CAFile: writeCertificates(t, f.path("bundle.pem"), f.cert, between.cert), ServerName: "localhost", Depth: 10}
	if err := between.Issue("client", nil, c.Pair); err != nil {
		t.Fatal(err)
	}
	config, err := c.Config()
	if err != nil {
		t.Fatal(err)
	}
	f.server.CAFile, f.server.Verify, f.server.Require = f.path("ca.pem"), true, true
	if _, server, client := handshake(t, mustNewReloader(t, f.server, io.Discard), config); server != nil || client != nil {
		t.Errorf("server trusting only the root: server error %v, client error %v", server, client)
	}
}
