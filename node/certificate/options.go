// Package certificate has what a listener for TLS shows and asks for: it reads certificates, keys
// and authorities from files, again whenever these change, and tells whom a client's certificate
// names. It knows no listener and no protocol above TLS.
package certificate

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Options say what one listener speaks. The zero value is a listener without TLS.
type Options struct {
	// Pairs are the listener's certificates. A client that names a host gets the first one
	// for that host, and others the first of all.
	Pairs []Pair
	// CAFile has the authorities whose clients are let in, and the issuers of Pairs, in PEM.
	CAFile string
	// IssuersFile has more issuers of Pairs. It lets no client in.
	IssuersFile string
	// Verify asks clients for a certificate; one that CAFile does not vouch for is refused.
	// Require also refuses those that have none.
	Verify, Require bool
	// Depth is how many certificates may stand between a client's and its authority's.
	Depth int
	// Versions are those of TLS that are spoken. None stands for all from 1.2 on.
	Versions []uint16
	// Ciphers are those for TLS 1.2; 1.3 has none to choose. None stands for the usual ones.
	Ciphers []uint16
}

// Pair is a certificate in a PEM file, with those between it and its authority, and its key.
type Pair struct{ CertFile, KeyFile, Password string }

// On reports whether there is anything to serve TLS with.
func (o *Options) On() bool { return len(o.Pairs) > 0 }

// Validate reports what is wrong with o, before any file is read.
func (o *Options) Validate() error {
	if !o.On() {
		return errors.New("no certificate is configured: set certfile and keyfile, as in ssl_options.certfile = FILE")
	}
	for i, p := range o.Pairs {
		if p.CertFile == "" || p.KeyFile == "" {
			return fmt.Errorf("certificate %d: needs both certfile and keyfile", i+1)
		}
	}
	if o.Verify && o.CAFile == "" {
		return errors.New("verify_peer: needs cacertfile, with the CA certificates of the clients")
	}
	if o.Require && !o.Verify {
		return errors.New("fail_if_no_peer_cert: needs verify = verify_peer")
	}
	return nil
}

// versions are the ones that can be spoken, by RabbitMQ's names. Older ones can be broken.
var versions = map[string]uint16{"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}

// ErrNotSpoken says that there is something of TLS, and not here: nearly always because it can
// be broken.
var ErrNotSpoken = errors.New("is not supported")

// ParseVersion takes a version by RabbitMQ's name, such as tlsv1.3.
func ParseVersion(name string) (uint16, error) {
	if v, ok := versions[name]; ok {
		return v, nil
	}
	if slices.Contains([]string{"tlsv1.1", "tlsv1", "sslv3"}, name) {
		return 0, fmt.Errorf("%s %w", name, ErrNotSpoken)
	}
	return 0, fmt.Errorf("%q is neither tlsv1.2 nor tlsv1.3", name)
}

// defaultCipherSuites are the ciphers of TLS 1.2 that are offered if nobody says: those with forward
// secrecy and authenticated encryption.
func defaultCipherSuites() []uint16 {
	var out []uint16
	for _, c := range tls.CipherSuites() {
		if slices.Contains(c.SupportedVersions, tls.VersionTLS12) && !strings.Contains(c.Name, "_CBC_") {
			out = append(out, c.ID)
		}
	}
	return out
}

// ParseCipher takes a cipher by OpenSSL's name, such as ECDHE-RSA-AES256-GCM-SHA384, or by the
// official one, such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384. Lists of ciphers in manuals have
// many that are not spoken here.
func ParseCipher(name string) (uint16, error) {
	wanted := cipherKey(name)
	for _, c := range tls.CipherSuites() {
		if cipherKey(c.Name) == wanted {
			return c.ID, nil
		}
	}
	return 0, fmt.Errorf("%s %w", name, ErrNotSpoken)
}

// cipherKey is what both names of a cipher have in common.
func cipherKey(name string) string {
	return strings.NewReplacer("TLS_", "", "_WITH_", "", "_CBC_", "", "_", "", "-", "", "POLY1305_SHA256", "POLY1305").Replace(strings.ToUpper(name))
}
