package certificate

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// CRLCheck is RabbitMQ's option crl_check.
type CRLCheck uint8

// The values of CRLCheck.
const (
	CRLOff        CRLCheck = iota
	CRLChain               // each certificate below the root needs a current list that does not revoke it
	CRLPeer                // only the client's own certificate does
	CRLBestEffort          // like CRLChain, but a certificate without a current list is accepted
)

// unverifiedSuccessorsMax is how many later lists replace one whose issuer is unknown. A single one might turn out to
// have a wrong signature.
const unverifiedSuccessorsMax = 3

// revocations holds the revocation lists of a listener. It is safe for concurrent use.
type revocations struct {
	files   map[string]crlFile
	lists   []*crl // those in the files
	kept    []*crl // from earlier contents of the files, and not known to be replaced; the latest first
	missing []*crl // the part of kept that the files should replace
}

// reload returns the lists in some files or directories, and keeps each list of r that they do not replace. Losing it
// would admit revoked clients, or refuse all. The result is usable even with an error.
func (r *revocations) reload(paths []string, authorities []*x509.Certificate) (*revocations, error) {
	files, readErr := readCRLFiles(paths, r.files)
	next, errs := &revocations{files: files}, []error{readErr}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		next.lists = append(next.lists, files[name].lists...)
	}
	if len(next.lists) == 0 && readErr == nil {
		errs = append(errs, fmt.Errorf("there is no revocation list in %s", strings.Join(paths, ", ")))
	}
	for _, old := range slices.Concat(r.lists, r.kept) {
		if slices.Contains(next.lists, old) {
			continue
		}
		isTrusted := slices.ContainsFunc(authorities, old.isSignedBy)
		isVerified := old.issuer.Load() != nil // before the count, because a handshake may set it meanwhile
		successors := next.countSuccessors(old)
		if (isVerified && successors > 0) || successors >= unverifiedSuccessorsMax {
			continue
		}
		// An authority that is retired has left both cacertfile and the lists.
		isRetired := !isTrusted && readErr == nil && !next.hasIssuerOf(old)
		if old.hasExpired() && isRetired {
			continue
		}
		next.kept = append(next.kept, old)
		if successors == 0 && !isRetired {
			next.missing = append(next.missing, old)
			errs = append(errs, fmt.Errorf("%s: the new revocation list of %s is missing, damaged, expired or older than the one in use", old.file, old.issuerName))
		}
	}
	return next, errors.Join(errs...)
}

func (r *revocations) countSuccessors(old *crl) (n int) {
	for _, l := range slices.Concat(r.lists, r.kept) {
		if l.replaces(old) {
			n++
		}
	}
	return n
}

func (r *revocations) hasIssuerOf(old *crl) bool {
	return slices.ContainsFunc(r.lists, func(l *crl) bool { return l.issuerName == old.issuerName })
}

// listsOf returns the lists that an authority has signed.
func (r *revocations) listsOf(issuer *x509.Certificate) (lists []*crl) {
	for _, l := range r.lists {
		if l.isSignedBy(issuer) {
			lists = append(lists, l)
		}
	}
	for _, old := range r.kept {
		if old.isSignedBy(issuer) && !slices.ContainsFunc(lists, func(l *crl) bool { return l.replaces(old) }) {
			lists = append(lists, old)
		}
	}
	return lists
}

// checkChains returns an error if a certificate in any of a client's chains is revoked, or if no chain has the lists
// that the mode needs.
func (r *revocations) checkChains(chains [][]*x509.Certificate, authorities []*x509.Certificate, mode CRLCheck) error {
	accepted := mode == CRLBestEffort
	var lacking *x509.Certificate
	for _, chain := range chains {
		chain = extendChain(chain, authorities) // a chain that ends at a trusted intermediate would hide its revocation
		if mode == CRLPeer {
			chain = chain[:min(len(chain), 2)]
		}
		covered := true
		for i, issuer := range chain[1:] {
			c, lists := chain[i], r.listsOf(issuer)
			if slices.ContainsFunc(lists, func(l *crl) bool { return l.revokes(c) }) {
				return fmt.Errorf("the certificate of %s is revoked", Subject(c))
			}
			if !slices.ContainsFunc(lists, func(l *crl) bool { return l.covers(c) }) {
				covered, lacking = false, issuer
			}
		}
		accepted = accepted || covered
	}
	if !accepted {
		return fmt.Errorf("crl_sources has no current revocation list of %s for this certificate", Subject(lacking))
	}
	return nil
}
