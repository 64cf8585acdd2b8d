package certificate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
)

// parseAuthorities returns the certificates in the text of a CA file.
func parseAuthorities(name string, text []byte) ([]*x509.Certificate, error) {
	all, err := parseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return all, nil
}

// completeChain appends to cert its issuers from authorities, up to the root, as RabbitMQ does. If cert
// already has several certificates, the operator has chosen the chain, and it is left unchanged.
func completeChain(cert *tls.Certificate, authorities []*x509.Certificate) {
	if len(cert.Certificate) > 1 {
		return
	}
	for _, issuer := range extendChain([]*x509.Certificate{cert.Leaf}, authorities)[1:] {
		cert.Certificate = append(cert.Certificate, issuer.Raw)
	}
}

// extendChain returns chain followed by the issuers of its last certificate, as far as authorities has them.
func extendChain(chain, authorities []*x509.Certificate) []*x509.Certificate {
	unused := slices.Clone(authorities) // cross-signed authorities must not cause a loop
	for last := chain[len(chain)-1]; !isIssuer(last, last); {
		last = findIssuer(last, unused)
		if last == nil {
			break
		}
		unused = slices.DeleteFunc(unused, last.Equal)
		chain = append(slices.Clip(chain), last)
	}
	return chain
}

// findIssuer returns the first currently valid candidate that signed c, or else the first that signed it, or
// nil. A CA file often holds both the renewed and the expired certificate of an authority.
func findIssuer(c *x509.Certificate, candidates []*x509.Certificate) (found *x509.Certificate) {
	for _, candidate := range candidates {
		switch {
		case !isIssuer(candidate, c):
		case checkValidity(candidate) == nil:
			return candidate
		case found == nil:
			found = candidate
		}
	}
	return found
}

// isIssuer reports whether parent signed c. It does not check that parent may issue certificates, because the
// TLS peer verifies that.
func isIssuer(parent, c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, parent.RawSubject) && parent.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}
