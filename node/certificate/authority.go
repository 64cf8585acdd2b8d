package certificate

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"time"
)

// Authority signs certificates for a cluster that somebody tries out, and for tests.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// validFor is how long its certificates last.
const validFor = 365 * 24 * time.Hour

// NewAuthority makes an authority that nobody else can sign for: its key is never written.
func NewAuthority(name string) (*Authority, error) {
	a := &Authority{}
	template := newTemplate(name)
	template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
	var err error
	a.cert, a.key, err = sign(template, template, nil)
	return a, err
}

// newTemplate is a certificate for a name, from an hour ago on: clocks differ.
func newTemplate(name string) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetInt64(now.UnixNano()), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(validFor), BasicConstraintsValid: true,
	}
}

// sign makes a key for a certificate, and signs that with another one's, or with its own.
func sign(c, parent *x509.Certificate, parentKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if parentKey == nil {
		parentKey = key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), parentKey)
	if err != nil {
		return nil, nil, err
	}
	c, err = x509.ParseCertificate(der)
	return c, key, err
}

// Write writes the authority's certificate, for those who are to trust it.
func (a *Authority) Write(file string) error { return writePEM(file, 0o644, "CERTIFICATE", a.cert.Raw) }

// Issue writes a certificate for a name, and its key. With hosts it is for a server at these
// names and addresses, and else for a client.
func (a *Authority) Issue(name string, hosts []string, to Pair) error {
	c := newTemplate(name)
	c.KeyUsage, c.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	for _, host := range hosts {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	c, key, err := sign(c, a.cert, a.key)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := writePEM(to.KeyFile, 0o600, "PRIVATE KEY", der); err != nil {
		return err
	}
	return writePEM(to.CertFile, 0o644, "CERTIFICATE", c.Raw)
}

func writePEM(file string, mode os.FileMode, kind string, der []byte) error {
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), mode)
}
