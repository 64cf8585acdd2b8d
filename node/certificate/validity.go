package certificate

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// checkValidity returns an error if c is not valid now.
func checkValidity(c *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		return fmt.Errorf("the certificate expired at %s", c.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s", c.NotBefore.UTC().Format(time.RFC3339))
	}
	return nil
}

// keepValidCertificates undoes the replacement of valid certificates by those that clients refuse, and reports them.
// The other files still take effect, because they may withdraw trust.
func (l *loadedConfig) keepValidCertificates(old *loadedConfig) error {
	var errs []error
	for i, previous := range old.config.Certificates {
		err := checkValidity(l.config.Certificates[i].Leaf)
		if err != nil && checkValidity(previous.Leaf) == nil {
			errs = append(errs, fmt.Errorf("%s: %w", l.certs[i].File, err))
			l.config.Certificates[i], l.certs[i] = previous, old.certs[i]
			l.files = nil // so that the next reload tries again
		}
	}
	return errors.Join(errs...)
}

// Warnings describes the listener's certificates and revocation lists that are not valid now. They do not prevent
// a start, because the node's replicas are needed even if its clients cannot connect.
func (r *Reloader) Warnings() (warnings []string) {
	l := r.current.Load()
	for i, c := range l.config.Certificates {
		if err := checkValidity(c.Leaf); err != nil {
			warnings = append(warnings, fmt.Sprintf("%s: %v, so clients will refuse it", l.certs[i].File, err))
		}
	}
	if revocations := r.revocations.Load(); revocations != nil {
		for _, list := range revocations.lists {
			if list.hasExpired() {
				warnings = append(warnings, list.file+": a revocation list has expired: replace it with a current one")
			}
		}
	}
	return warnings
}
