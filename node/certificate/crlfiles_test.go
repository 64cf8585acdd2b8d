package certificate

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// testCRL describes a list that lasts for a day.
type testCRL struct {
	hoursOld   time.Duration
	revokes    bool // it has the client's certificate
	reason     int
	number     int64
	extensions []pkix.Extension
	isCorrupt  bool // its signature is wrong
}

func (c testCRL) write(t *testing.T, file string, a *Authority, client *x509.Certificate) {
	t.Helper()
	issued := time.Now().Add(-c.hoursOld * time.Hour)
	list := &x509.RevocationList{Number: big.NewInt(1 + c.number), ThisUpdate: issued, NextUpdate: issued.Add(24 * time.Hour), ExtraExtensions: c.extensions}
	if c.revokes {
		list.RevokedCertificateEntries = []x509.RevocationListEntry{{SerialNumber: client.SerialNumber, RevocationTime: issued, ReasonCode: c.reason}}
	}
	issuer := *a.cert
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	der, err := x509.CreateRevocationList(rand.Reader, list, &issuer, a.key)
	mustSucceed(t, err)
	if c.isCorrupt {
		der[len(der)-1]++
	}
	mustSucceed(t, writePEM(file, 0o644, crlBlockType, der))
}

func TestReloadReplacesListsByIssuerAndScope(t *testing.T) {
	pki := newTestPKI(t)
	middle, pair := newIntermediate(t, pki.Authority, "middle"), pki.pairPaths("client")
	mustSucceed(t, middle.Issue("client", nil, pair))
	leaf := pki.clientConfig(t, pair).Certificates[0].Leaf
	chains := [][]*x509.Certificate{{leaf, middle.cert, pki.cert}}
	delta := []pkix.Extension{{Id: oidDeltaCRLIndicator, Critical: true, Value: []byte{asn1.TagInteger, 1, 1}}}
	scope, err := asn1.Marshal(crlScope{OnlyAuthorities: true})
	mustSucceed(t, err)
	onlyAuthorities := []pkix.Extension{{Id: oidIssuingDistributionPoint, Critical: true, Value: scope}}
	empty, revoking := testCRL{hoursOld: 5}, testCRL{hoursOld: 5, revokes: true}
	revokingDelta := testCRL{hoursOld: 3, revokes: true, extensions: delta}
	const accepted = "<nil>"
	for name, c := range map[string]struct {
		versions []testCRL // of one file
		want     string
	}{
		"a newer list revokes":      {[]testCRL{empty, {revokes: true}}, "is revoked"},
		"a newer list readmits":     {[]testCRL{revoking, {}}, accepted},
		"an older list":             {[]testCRL{revoking, {hoursOld: 6}}, "is revoked"},
		"a lower number":            {[]testCRL{empty, {hoursOld: 6, number: 1, revokes: true}, empty}, "is revoked"},
		"an expired list":           {[]testCRL{empty, {hoursOld: 30}}, accepted},
		"a wrong signature":         {[]testCRL{revoking, {isCorrupt: true}}, "is revoked"},
		"another scope":             {[]testCRL{revoking, {extensions: onlyAuthorities}}, "is revoked"},
		"a delta alone":             {[]testCRL{{extensions: delta}}, "no current"},
		"a delta revokes":           {[]testCRL{empty, revokingDelta}, "is revoked"},
		"a delta keeps its base":    {[]testCRL{revoking, {extensions: delta}}, "is revoked"},
		"an older delta":            {[]testCRL{empty, revokingDelta, {hoursOld: 4, extensions: delta}}, "is revoked"},
		"a base replaces a delta":   {[]testCRL{empty, revokingDelta, {}}, accepted},
		"a delta ends a suspension": {[]testCRL{empty, revokingDelta, {revokes: true, reason: 8, extensions: delta}}, accepted},
		"many versions":             {slices.Repeat([]testCRL{empty}, 10), accepted},
	} {
		for _, authorities := range [][]*x509.Certificate{{pki.cert}, {pki.cert, middle.cert}} {
			dir, r := t.TempDir(), &revocations{}
			mustSucceed(t, os.WriteFile(filepath.Join(dir, "damaged.crl"), nil, 0o644))
			for _, version := range c.versions {
				version.write(t, filepath.Join(dir, "middle.crl"), middle, leaf)
				r, err = r.reload([]string{filepath.Join(dir, "absent"), dir}, authorities)
				if !strings.Contains(fmt.Sprint(err), "damaged.crl") {
					t.Errorf("%s: the reload returned %v", name, err)
				}
			}
			if got := fmt.Sprint(r.checkChains(chains, authorities, CRLPeer)); !strings.Contains(got, c.want) {
				t.Errorf("%s, with %d authorities: got %s, want %s", name, len(authorities), got, c.want)
			}
			if len(r.kept) > unverifiedSuccessorsMax {
				t.Errorf("%s: %d lists are kept", name, len(r.kept))
			}
		}
	}
}
