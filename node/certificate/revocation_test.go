package certificate

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeCRL writes a list of an authority in PEM format.
func writeCRL(t *testing.T, file string, a *Authority, lifetime time.Duration, revoked ...*x509.Certificate) {
	t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-48 * time.Hour), NextUpdate: time.Now().Add(lifetime)}
	for _, c := range revoked {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: list.ThisUpdate})
	}
	issuer := *a.cert
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	der, err := x509.CreateRevocationList(rand.Reader, list, &issuer, a.key)
	mustSucceed(t, err)
	mustSucceed(t, writePEM(file, 0o644, crlBlockType, der))
}

func TestRevocationModes(t *testing.T) {
	pki := newTestPKI(t)
	root, middle, pair := pki.Authority, newIntermediate(t, pki.Authority, "middle"), pki.pairPaths("client")
	mustSucceed(t, middle.Issue("client", nil, pair))
	client := pki.clientConfig(t, pair)
	leaf := client.Certificates[0].Leaf
	for _, c := range []struct {
		name      string
		signer    *Authority
		lifetime  time.Duration
		revoked   []*x509.Certificate
		accepting []CRLCheck
	}{
		{"not revoked", middle, time.Hour, nil, []CRLCheck{CRLChain, CRLPeer, CRLBestEffort}},
		{"revoked", middle, time.Hour, []*x509.Certificate{leaf}, nil},
		{"revoked in an expired list", middle, -time.Hour, []*x509.Certificate{leaf}, nil},
		{"intermediate revoked", middle, time.Hour, []*x509.Certificate{middle.cert}, []CRLCheck{CRLPeer}},
		{"expired list", middle, -time.Hour, nil, []CRLCheck{CRLBestEffort}},
		{"list with another key", newIntermediate(t, root, "middle"), time.Hour, []*x509.Certificate{leaf}, []CRLCheck{CRLBestEffort}},
	} {
		dir, o := t.TempDir(), pki.server
		writeCRL(t, filepath.Join(dir, "root.r0"), root, time.Hour, c.revoked...)
		writeCRL(t, filepath.Join(dir, "middle.crl"), c.signer, c.lifetime, c.revoked...)
		o.CAFile, o.Verify, o.CRLPaths = writeCertificates(t, filepath.Join(dir, "ca.pem"), root.cert, middle.cert), true, []string{dir}
		for _, o.CRLCheck = range []CRLCheck{CRLChain, CRLPeer, CRLBestEffort} {
			_, err, _ := handshake(t, mustNewReloader(t, o, io.Discard), client)
			if (err == nil) != slices.Contains(c.accepting, o.CRLCheck) {
				t.Errorf("%s, mode %d: got %v", c.name, o.CRLCheck, err)
			}
		}
	}
}

func TestDamagedFilesDoNotUndoOrDelayARevocation(t *testing.T) {
	pki := newTestPKI(t)
	client, file, o := pki.clientConfig(t, pki.issue(t, "client")), pki.path("list"), pki.server
	o.CAFile, o.Verify, o.CRLCheck, o.CRLPaths = pki.path("ca.pem"), true, CRLBestEffort, []string{file}
	writeCRL(t, file, pki.Authority, time.Hour)
	r := mustNewReloader(t, o, io.Discard)
	writeCRL(t, file, pki.Authority, time.Hour, client.Certificates[0].Leaf)
	for _, damaged := range []string{o.Pairs[0].CertFile, file} {
		mustSucceed(t, os.Truncate(damaged, 100))
		if err := r.Reload(); !strings.Contains(fmt.Sprint(err), damaged) {
			t.Errorf("the reload returned %v, want an error about %s", err, damaged)
		}
		if _, err, _ := handshake(t, r, client); !strings.Contains(fmt.Sprint(err), "revoked") {
			t.Errorf("with a damaged %s: got %v", damaged, err)
		}
	}
}

func TestReloadKeepsACurrentList(t *testing.T) {
	pki := newTestPKI(t)
	client, file, o := pki.clientConfig(t, pki.issue(t, "client")), pki.path("list"), pki.server
	o.CAFile, o.Verify, o.CRLCheck, o.CRLPaths = pki.path("ca.pem"), true, CRLBestEffort, []string{file}
	writeCRL(t, file, pki.Authority, time.Hour, client.Certificates[0].Leaf)
	r := mustNewReloader(t, o, io.Discard)
	for signer, lifetime := range map[*Authority]time.Duration{pki.Authority: -time.Hour, newTestPKI(t).Authority: time.Hour} {
		writeCRL(t, file, signer, lifetime)
		reloadErr := r.Reload()
		if _, err, _ := handshake(t, r, client); reloadErr == nil || err == nil {
			t.Errorf("the reload returned %v and the handshake %v, want two errors", reloadErr, err)
		}
	}
}

func TestListIsReportedOnlyNearItsEnd(t *testing.T) {
	pki := newTestPKI(t)
	file, o := pki.path("list"), pki.server
	o.CAFile, o.Verify, o.CRLCheck, o.CRLPaths = pki.path("ca.pem"), true, CRLPeer, []string{file}
	for lifetime, want := range map[time.Duration]bool{48 * time.Hour: false, time.Hour: true, -time.Hour: true} {
		writeCRL(t, file, pki.Authority, lifetime)
		all := mustNewReloader(t, o, io.Discard).Certificates()
		if (all[len(all)-1].File == file) != want {
			t.Errorf("with %v left, got %v", lifetime, all)
		}
	}
}
