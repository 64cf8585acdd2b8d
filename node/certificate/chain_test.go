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

func newIntermediate(t *testing.T, a *Authority, name string) *Authority {
	t.Helper()
	c := newTemplate(name)
	c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign
	cert, key, err := sign(c, a.cert, a.key)
	if err != nil {
		t.Fatal(err)
	}
	return &Authority{cert, key}
}

// reissueCert returns the certificate of a with a different issuer and expiry time.
func reissueCert(t *testing.T, a, issuer *Authority, notAfter time.Time) *x509.Certificate {
	t.Helper()
	c := *a.cert
	c.NotAfter = notAfter
	der, err := x509.CreateCertificate(rand.Reader, &c, issuer.cert, a.key.Public(), issuer.key)
	if err != nil {
		t.Fatal(err)
	}
	out, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func writeCertificates(t *testing.T, file string, certs ...*x509.Certificate) string {
	t.Helper()
	var text []byte
	for _, c := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func commonNames(certs []*x509.Certificate) string {
	var names []string
	for _, c := range certs {
		names = append(names, c.Subject.CommonName)
	}
	return strings.Join(names, " ")
}

func TestListenerSendsOnlyItsOwnChain(t *testing.T) {
	pki := newTestPKI(t)
	upperCA := newIntermediate(t, pki.Authority, "upper")
	lowerCA := newIntermediate(t, upperCA, "lower")
	sameNameCA, otherCA := newIntermediate(t, upperCA, "lower"), newIntermediate(t, pki.Authority, "other")
	expiredCert := reissueCert(t, lowerCA, upperCA, time.Now().Add(-time.Minute))
	pair := pki.server.Pairs[0]
	if err := lowerCA.Issue("server", []string{"localhost"}, pair); err != nil {
		t.Fatal(err)
	}
	pki.server.CAFile = writeCertificates(t, pki.path("bundle.pem"), otherCA.cert, pki.cert, sameNameCA.cert, expiredCert, upperCA.cert, lowerCA.cert)
	reloader := mustNewReloader(t, pki.server, io.Discard)
	wantChain := func(reloader *Reloader, want string) []*x509.Certificate {
		t.Helper()
		state, _, err := handshake(t, reloader, pki.clientConfig(t))
		if got := commonNames(state.PeerCertificates); err != nil || got != want {
			t.Fatalf("the client got %q, %v; want %q", got, err, want)
		}
		return state.PeerCertificates
	}
	wantChain(reloader, "server lower upper authority")

	if err := otherCA.Issue("server", []string{"localhost"}, pair); err != nil {
		t.Fatal(err)
	}
	if err := reloader.Reload(); err != nil {
		t.Fatal(err)
	}
	chain := wantChain(reloader, "server other authority")

	withIssuers := Options{Pairs: pki.server.Pairs, IssuersFile: pki.server.CAFile, CAFile: writeCertificates(t, pki.path("clients.pem"), lowerCA.cert), Verify: true}
	wantChain(mustNewReloader(t, withIssuers, io.Discard), "server other authority")
	client := pki.clientConfig(t, pki.issue(t, "client"))
	client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &client.Certificates[0], nil }
	if _, err, _ := handshake(t, mustNewReloader(t, withIssuers, io.Discard), client); err == nil {
		t.Error("accepted a client certificate signed by an authority in IssuersFile")
	}

	writeCertificates(t, pair.CertFile, chain[:2]...)
	wantChain(mustNewReloader(t, pki.server, io.Discard), "server other")
}

func TestCrossSignedAuthoritiesSentOnce(t *testing.T) {
	pki := newTestPKI(t)
	second := newIntermediate(t, pki.Authority, "second")
	cert, err := pki.server.Pairs[0].read()
	if err != nil {
		t.Fatal(err)
	}
	completeChain(cert, []*x509.Certificate{reissueCert(t, pki.Authority, second, time.Now().Add(time.Hour)), second.cert})
	if len(cert.Certificate) != 3 {
		t.Errorf("the chain has %d certificates, want 3", len(cert.Certificate))
	}
}

func TestClientSendsItsChain(t *testing.T) {
	pki := newTestPKI(t)
	intermediate := newIntermediate(t, pki.Authority, "between")
	c := Client{Pair: pki.pairPaths("client"), CAFile: writeCertificates(t, pki.path("bundle.pem"), pki.cert, intermediate.cert), ServerName: "localhost", Depth: 10}
	if err := intermediate.Issue("client", nil, c.Pair); err != nil {
		t.Fatal(err)
	}
	config, err := c.Config()
	if err != nil {
		t.Fatal(err)
	}
	pki.server.CAFile, pki.server.Verify, pki.server.Require = pki.path("ca.pem"), true, true
	if _, server, client := handshake(t, mustNewReloader(t, pki.server, io.Discard), config); server != nil || client != nil {
		t.Errorf("server trusting only the root: server error %v, client error %v", server, client)
	}
}
