package port

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// For a node whose clock is at 1970, every certificate is in the future.
func TestVerifyIgnoresClock(t *testing.T) {
	c, err := newCredentials(clustertest.SecretA, clustertest.NodeA)
	if err != nil {
		t.Fatal(err)
	}
	seed, err := deriveKey(clustertest.SecretA, "certificate authority key")
	if err != nil {
		t.Fatal(err)
	}
	public, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ownCert, err := x509.ParseCertificate(c.cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	futureCert := *ownCert
	futureCert.SerialNumber, futureCert.NotBefore = big.NewInt(2), time.Now().AddDate(50, 0, 0)
	authority := &x509.Certificate{Subject: ownCert.Issuer, SubjectKeyId: ownCert.AuthorityKeyId}
	der, err := x509.CreateCertificate(rand.Reader, &futureCert, authority, public, ed25519.NewKeyFromSeed(seed))
	if err != nil {
		t.Fatal(err)
	}
	peer, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.verify(tls.ConnectionState{PeerCertificates: []*x509.Certificate{peer}}); err != nil {
		t.Error(err)
	}
}
