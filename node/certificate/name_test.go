package certificate

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"net/url"
	"os/exec"
	"strings"
	"testing"
)

// certWithSpecialChars returns a certificate whose subject contains characters that must be escaped.
func certWithSpecialChars(t *testing.T, pki *testPKI) *x509.Certificate {
	t.Helper()
	c := newTemplate("ann, of #1")
	c.Subject = pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{
		{Type: asn1.ObjectIdentifier{2, 5, 4, 6}, Value: "DE"},
		{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "example"},
		{Type: asn1.ObjectIdentifier{2, 5, 4, 10}, Value: `Smith "&" Co`},
		{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "#ann, of 1 "},
		{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "müller"},
	}}
	c.DNSNames, c.EmailAddresses = []string{"a.example.com", "b.example.com"}, []string{"ann@example.com"}
	c.IPAddresses, c.URIs = []net.IP{net.ParseIP("10.0.0.1")}, []*url.URL{{Scheme: "spiffe", Host: "example.com", Path: "/ann"}}
	c, _, err := sign(c, pki.cert, pki.key)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestNamingSelectsUserName(t *testing.T) {
	c := certWithSpecialChars(t, newTestPKI(t))
	for _, tt := range []struct {
		naming Naming
		want   string
	}{
		{Naming{}, `CN=m\C3\BCller,CN=\#ann\, of 1\ ,O=Smith \"&\" Co,DC=example,C=DE`},
		{Naming{From: CommonName}, "#ann, of 1 ,müller"},
		{Naming{From: SubjectAlternativeName}, "a.example.com"},
		{Naming{From: SubjectAlternativeName, Alternative: DNS, Index: 1}, "b.example.com"},
		{Naming{From: SubjectAlternativeName, Alternative: Email}, "ann@example.com"},
		{Naming{From: SubjectAlternativeName, Alternative: IP}, "10.0.0.1"},
		{Naming{From: SubjectAlternativeName, Alternative: URI}, "spiffe://example.com/ann"},
	} {
		if got, err := tt.naming.UserName(c); got != tt.want {
			t.Errorf("%+v: got %s (%v), want %s", tt.naming, got, err, tt.want)
		}
	}
	if got, err := (Naming{From: SubjectAlternativeName, Alternative: DNS, Index: 2}).UserName(c); err == nil {
		t.Errorf("index out of range: got %q, want an error", got)
	}
}

func TestNamingRejectsEmptySubject(t *testing.T) {
	pki := newTestPKI(t)
	c := newTemplate("")
	c.DNSNames = []string{"app.example.com"}
	c, _, err := sign(c, pki.cert, pki.key)
	if err != nil {
		t.Fatal(err)
	}
	for _, from := range []Part{"", DistinguishedName, CommonName} {
		if got, err := (Naming{From: from}).UserName(c); err == nil {
			t.Errorf("from %q: got user %q, want an error", from, got)
		}
	}
}

func TestSubjectMatchesOpenSSL(t *testing.T) {
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("openssl is not installed")
	}
	pki := newTestPKI(t)
	c := certWithSpecialChars(t, pki)
	if err := writePEM(pki.path("ann.pem"), 0o644, "CERTIFICATE", c.Raw); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(openssl, "x509", "-in", pki.path("ann.pem"), "-nameopt", "RFC2253", "-subject", "-noout").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got, want := strings.TrimSuffix(strings.TrimPrefix(string(out), "subject="), "\n"), Subject(c); got != want {
		t.Errorf("openssl prints %s, but Subject returns %s", got, want)
	}
}
