package certificate

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// crl is a certificate revocation list (RFC 5280, section 5). Its signature has not been checked.
type crl struct {
	file       string
	serials    map[string]struct{}
	thisUpdate time.Time
	nextUpdate time.Time // zero if it has none
	isSignedBy func(issuer *x509.Certificate) bool
	scope      crlScope
	isPartial  bool // it does not list all revocations in its scope, like a delta CRL
}

// crlScope is the extension Issuing Distribution Point.
type crlScope struct {
	Point           asn1.RawValue  `asn1:"optional,tag:0"`
	OnlyUsers       bool           `asn1:"optional,tag:1"`
	OnlyAuthorities bool           `asn1:"optional,tag:2"`
	OnlyReasons     asn1.BitString `asn1:"optional,tag:3"`
	Indirect        bool           `asn1:"optional,tag:4"`
	OnlyAttributes  bool           `asn1:"optional,tag:5"`
}

var oidIssuingDistributionPoint = asn1.ObjectIdentifier{2, 5, 29, 28}

const crlBlockType = "X509 CRL"

// parseCRLs returns the lists in a PEM or DER file. It skips other PEM blocks, such as certificates.
func parseCRLs(file string, data []byte) (lists []*crl, err error) {
	encoded := [][]byte{data}
	if bytes.Contains(data, []byte("-----BEGIN ")) {
		encoded = nil
		for block, rest := pem.Decode(bytes.TrimPrefix(data, []byte("\ufeff"))); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == crlBlockType {
				encoded = append(encoded, block.Bytes)
			}
		}
		if len(encoded) != bytes.Count(data, []byte("-----BEGIN "+crlBlockType)) {
			return nil, fmt.Errorf("%s: a revocation list is truncated or damaged", file)
		}
	}
	for _, der := range encoded {
		list, err := parseCRL(der)
		if err != nil {
			return nil, fmt.Errorf("%s is not a revocation list in PEM or DER format", file)
		}
		list.file = file
		lists = append(lists, list)
	}
	return lists, nil
}

func parseCRL(der []byte) (*crl, error) {
	//lint:ignore SA1019 ParseRevocationList refuses version 1, which OpenSSL writes unless it numbers its lists.
	parsed, err := x509.ParseDERCRL(der)
	if err != nil {
		return nil, err
	}
	content := &parsed.TBSCertList
	list := &crl{serials: map[string]struct{}{}, thisUpdate: content.ThisUpdate, nextUpdate: content.NextUpdate}
	for _, entry := range content.RevokedCertificates {
		list.serials[entry.SerialNumber.String()] = struct{}{}
	}
	content.RevokedCertificates = nil // the signature needs only the encoding
	list.isSignedBy = func(issuer *x509.Certificate) bool {
		//lint:ignore SA1019 It is the counterpart of ParseDERCRL.
		return issuer.CheckCRLSignature(parsed) == nil
	}
	return list, list.readExtensions(content.Extensions)
}

func (l *crl) readExtensions(extensions []pkix.Extension) error {
	for _, e := range extensions {
		if !e.Id.Equal(oidIssuingDistributionPoint) {
			l.isPartial = l.isPartial || e.Critical
			continue
		}
		if _, err := asn1.Unmarshal(e.Value, &l.scope); err != nil {
			return err
		}
	}
	return nil
}

func (l *crl) hasExpired() bool { return !l.nextUpdate.IsZero() && time.Now().After(l.nextUpdate) }

// isDue reports whether the last tenth of the list's lifetime has begun. Many lists last only days, so a fixed
// period would always warn.
func (l *crl) isDue() bool {
	return !l.nextUpdate.IsZero() && time.Until(l.nextUpdate) < l.nextUpdate.Sub(l.thisUpdate)/10
}

func (l *crl) revokes(c *x509.Certificate) bool {
	_, listed := l.serials[c.SerialNumber.String()]
	return listed
}

// covers reports whether the list would have c, a certificate of its issuer, if that were revoked.
func (l *crl) covers(c *x509.Certificate) bool {
	switch s := &l.scope; {
	case l.hasExpired(), l.isPartial, s.OnlyReasons.BitLength > 0, s.OnlyAttributes:
		return false
	case s.OnlyUsers && c.IsCA, s.OnlyAuthorities && !c.IsCA:
		return false
	case len(s.Point.Bytes) == 0:
		return true
	}
	return slices.ContainsFunc(c.CRLDistributionPoints, func(uri string) bool {
		name, err := asn1.MarshalWithParams([]byte(uri), "tag:6") // as a GeneralName
		return err == nil && bytes.Contains(l.scope.Point.Bytes, name)
	})
}
