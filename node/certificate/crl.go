package certificate

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// crl is a certificate revocation list (RFC 5280, section 5). Its signature can be checked only when its issuer is
// known, which for an intermediate authority may be when a client presents it.
type crl struct {
	file       string
	issuerName string
	number     *big.Int // nil if it has none
	serials    map[string]struct{}
	thisUpdate time.Time
	nextUpdate time.Time // zero if it has none
	scope      crlScope
	rawScope   string // empty if the list is for all certificates of its issuer
	isPartial  bool   // it does not list all revocations in its scope, like a delta CRL

	checkSignature func(issuer *x509.Certificate) error
	verdicts       sync.Map                         // caches isSignedBy, by the public key of a verified authority
	issuer         atomic.Pointer[x509.Certificate] // nil until isSignedBy has succeeded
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

var (
	oidCRLNumber                = asn1.ObjectIdentifier{2, 5, 29, 20}
	oidReasonCode               = asn1.ObjectIdentifier{2, 5, 29, 21}
	oidDeltaCRLIndicator        = asn1.ObjectIdentifier{2, 5, 29, 27}
	oidIssuingDistributionPoint = asn1.ObjectIdentifier{2, 5, 29, 28}
)

const crlBlockType = "X509 CRL"

// parseCRLs returns the lists in a PEM or DER file. It skips other PEM blocks, such as certificates. With an error, it
// still returns the intact lists.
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
			err = fmt.Errorf("%s: a revocation list is truncated or damaged", file)
		}
	}
	for _, der := range encoded {
		list, parseErr := parseCRL(der)
		if parseErr != nil {
			err = fmt.Errorf("%s is not a revocation list in PEM or DER format", file)
			continue
		}
		list.file = file
		lists = append(lists, list)
	}
	return lists, err
}

func parseCRL(der []byte) (*crl, error) {
	//lint:ignore SA1019 ParseRevocationList refuses version 1, which OpenSSL writes unless it numbers its lists.
	parsed, err := x509.ParseDERCRL(der)
	if err != nil {
		return nil, err
	}
	content := &parsed.TBSCertList
	list := &crl{issuerName: content.Issuer.String(), serials: map[string]struct{}{}, thisUpdate: content.ThisUpdate, nextUpdate: content.NextUpdate}
	for _, entry := range content.RevokedCertificates {
		if !slices.ContainsFunc(entry.Extensions, isRemoval) {
			list.serials[entry.SerialNumber.String()] = struct{}{}
		}
	}
	content.RevokedCertificates = nil // the signature needs only the encoding
	list.checkSignature = func(issuer *x509.Certificate) error {
		//lint:ignore SA1019 It is the counterpart of ParseDERCRL.
		return issuer.CheckCRLSignature(parsed)
	}
	return list, list.readExtensions(content.Extensions)
}

// isRemoval reports whether an extension is the reason removeFromCRL, with which a delta list ends a suspension.
func isRemoval(e pkix.Extension) bool {
	const removeFromCRL = 8
	return e.Id.Equal(oidReasonCode) && bytes.Equal(e.Value, []byte{asn1.TagEnum, 1, removeFromCRL})
}

func (l *crl) readExtensions(extensions []pkix.Extension) (err error) {
	for _, e := range extensions {
		switch {
		case e.Id.Equal(oidIssuingDistributionPoint):
			l.rawScope = string(e.Value)
			_, err = asn1.Unmarshal(e.Value, &l.scope)
		case e.Id.Equal(oidCRLNumber):
			_, err = asn1.Unmarshal(e.Value, &l.number)
		case e.Id.Equal(oidDeltaCRLIndicator), e.Critical:
			l.isPartial = true
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *crl) isSignedBy(authority *x509.Certificate) bool {
	key := string(authority.RawSubjectPublicKeyInfo)
	if verdict, ok := l.verdicts.Load(key); ok {
		return verdict.(bool)
	}
	isSigned := l.checkSignature(authority) == nil
	if isSigned {
		l.issuer.Store(authority)
	}
	l.verdicts.Store(key, isSigned)
	return isSigned
}

// replaces reports whether l makes old unnecessary. It checks the signature only if the issuer of old is known.
func (l *crl) replaces(old *crl) bool {
	switch {
	case l.issuerName != old.issuerName, l.isOlderThan(old):
		return false
	case l.rawScope != "" && l.rawScope != old.rawScope:
		return false
	case l.isPartial && !old.isPartial, l.hasExpired() && !old.hasExpired():
		return false
	}
	issuer := old.issuer.Load()
	return issuer == nil || l.isSignedBy(issuer)
}

// isOlderThan is true in both directions if the numbers and the dates disagree, so that both lists are kept.
func (l *crl) isOlderThan(other *crl) bool {
	hasLowerNumber := l.number != nil && other.number != nil && l.number.Cmp(other.number) < 0
	return hasLowerNumber || l.thisUpdate.Before(other.thisUpdate)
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
