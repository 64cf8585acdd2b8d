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

// Authority is a certificate authority for trial clusters and tests.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

const certLifetime = 365 * 24 * time.Hour

// NewAuthority creates a self-signed authority. Its key is never written to disk.
func NewAuthority(name string) (*Authority, error) {
	a := &Authority{}
	template := newTemplate(name)
	template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
	var err error
	a.cert, a.key, err = sign(template, template, nil)
	return a, err
}

// newTemplate returns a certificate template for name. It is backdated by an hour to allow for clock skew.
func newTemplate(name string) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetInt64(now.UnixNano()), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(certLifetime), BasicConstraintsValid: true,
	}
}

// sign generates a key for c and signs c with parentKey, or with the new key if parentKey is nil.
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

// Write writes the authority's certificate to file.
func (a *Authority) Write(file string) error { return writePEM(file, 0o644, "CERTIFICATE", a.cert.Raw) }

// Issue writes a certificate for name and its key. It is a server certificate for the given host names and
// addresses, or a client certificate if hosts is empty.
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
