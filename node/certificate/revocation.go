package certificate

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"warren/internal/textfile"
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

const crlBytesMax = 8 << 20

// crlFileName matches the files that are read in a directory. The suffix .rN is that of "openssl rehash".
var crlFileName = regexp.MustCompile(`(?i)^[^.].*\.(crl|pem|der|r[0-9]+)$`)

// revocations holds the revocation lists of a listener. It is safe for concurrent use.
type revocations struct {
	digest   []byte // of the files
	lists    []*crl
	byIssuer sync.Map // caches listsOf, by the public key of a verified authority
}

// loadRevocations reads the lists in some files or directories. It returns old if they are unchanged.
func loadRevocations(paths []string, old *revocations) (*revocations, error) {
	files, err := listCRLFiles(paths)
	if err != nil {
		return nil, err
	}
	contents, hash := make([][]byte, len(files)), sha256.New()
	for i, file := range files {
		contents[i], err = textfile.Read(file, crlBytesMax)
		if err != nil {
			return nil, fmt.Errorf("read %w", err)
		}
		hash.Write(contents[i])
	}
	r := &revocations{digest: hash.Sum(nil)}
	if old != nil && bytes.Equal(old.digest, r.digest) {
		return old, nil
	}
	for i, file := range files {
		lists, err := parseCRLs(file, contents[i])
		if err != nil {
			return nil, err
		}
		r.lists = append(r.lists, lists...)
	}
	if len(r.lists) == 0 {
		return nil, fmt.Errorf("there is no revocation list in %s", strings.Join(paths, ", "))
	}
	return r, nil
}

func listCRLFiles(paths []string) (files []string, err error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if !info.IsDir() {
			files = append(files, path)
			continue
		}
		entries, err := os.ReadDir(path)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if crlFileName.MatchString(entry.Name()) {
				files = append(files, filepath.Join(path, entry.Name()))
			}
		}
	}
	return files, nil
}

// listsOf returns the lists that an authority has signed.
func (r *revocations) listsOf(issuer *x509.Certificate) []*crl {
	key := string(issuer.RawSubjectPublicKeyInfo)
	if cached, ok := r.byIssuer.Load(key); ok {
		return cached.([]*crl)
	}
	lists := slices.DeleteFunc(slices.Clone(r.lists), func(l *crl) bool { return !l.isSignedBy(issuer) })
	r.byIssuer.Store(key, lists)
	return lists
}

// latestUpdate returns when an authority issued its newest complete list that has not expired, or the zero time.
func (r *revocations) latestUpdate(issuer *x509.Certificate) (latest time.Time) {
	for _, l := range r.listsOf(issuer) {
		if !l.hasExpired() && !l.isPartial && l.thisUpdate.After(latest) {
			latest = l.thisUpdate
		}
	}
	return latest
}

// checkReplacement returns an error if next would lose the current list of an authority. That would admit revoked
// clients, or refuse all.
func (r *revocations) checkReplacement(next *revocations, authorities []*x509.Certificate) error {
	for _, a := range authorities {
		if next.latestUpdate(a).Before(r.latestUpdate(a)) {
			return fmt.Errorf("the new revocation list of %s is missing, damaged, expired or older than the one in use", Subject(a))
		}
	}
	return nil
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
